package ringbus

// #include <ringbus/ringbus.h>
import "C"

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Fields that are honoured, or that crypto/tls would not use either: the server resumes no session and renegotiates none.
// Any other field that is set is an error, also one that a later release of Go adds.
var (
	knownFields = []string{
		"Certificates", "RootCAs", "ClientCAs", "ClientAuth", "ServerName", "InsecureSkipVerify", "MinVersion", "MaxVersion",
		"CipherSuites", "CurvePreferences", "PreferServerCipherSuites", "SessionTicketsDisabled", "DynamicRecordSizingDisabled",
		"SessionTicketKey", "NameToCertificate", "NextProtos",
	}
	knownCertificateFields = []string{"Certificate", "PrivateKey", "Leaf"}
)

// tlsTexts is what the listeners for clients and for routes have in common.
type tlsTexts struct {
	cert, key, minVersion, cipherSuites, curves *C.char
}

func unsupported(field, why string) error {
	return fmt.Errorf("%s is not supported: %s", field, why)
}

func refuseOtherFields(name string, value reflect.Value, known []string, memory *cMemory) {
	for i := range value.NumField() {
		field, content := value.Type().Field(i), value.Field(i)
		if !field.IsExported() || slices.Contains(known, field.Name) {
			continue // unread, since a handshake elsewhere may be writing it
		}
		if empty := content.IsZero() || content.Kind() == reflect.Slice && content.Len() == 0; !empty {
			memory.fail(unsupported(name+"."+field.Name, "the server's TLS is OpenSSL's"))
		}
	}
}

func pemText(kind string, blocks ...[]byte) string {
	var text []byte
	for _, block := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block})...)
	}
	return string(text)
}

func joinNames[T any](values []T, name func(T) string) string {
	names := make([]string, len(values))
	for i, value := range values {
		names[i] = name(value)
	}
	return strings.Join(names, ",")
}

// readTLS checks config, which errors call name.
func readTLS(name string, config *tls.Config, memory *cMemory) (texts tlsTexts) {
	refuseOtherFields(name, reflect.ValueOf(config).Elem(), knownFields, memory)
	minVersion, known := map[uint16]string{0: "", tls.VersionTLS12: "1.2", tls.VersionTLS13: "1.3"}[config.MinVersion]
	if !known {
		memory.fail(unsupported(name+".MinVersion "+tls.VersionName(config.MinVersion), "the server has TLS 1.2 and 1.3"))
	}
	if config.CipherSuites != nil && len(config.CipherSuites) == 0 { // TLS 1.2 has no suite then
		minVersion = "1.3"
	}
	for _, protocol := range config.NextProtos {
		if protocol != "h2" && protocol != "http/1.1" { // net/http adds these to a Config that it serves with
			memory.fail(unsupported(name+".NextProtos "+protocol, "the server has no ALPN"))
		}
	}
	if config.MaxVersion != 0 && config.MaxVersion != tls.VersionTLS13 {
		memory.fail(unsupported(name+".MaxVersion "+tls.VersionName(config.MaxVersion), "the server always offers TLS 1.3"))
	}
	if len(config.Certificates) != 1 {
		memory.fail(fmt.Errorf("%s.Certificates has %d entries and must have one; a tls block in ConfigText takes several", name, len(config.Certificates)))
		return texts
	}
	own := config.Certificates[0]
	refuseOtherFields(name+".Certificates[0]", reflect.ValueOf(own), knownCertificateFields, memory)
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	if err != nil {
		memory.fail(unsupported(name+".Certificates[0].PrivateKey", fmt.Sprintf("a %T cannot be exported", own.PrivateKey)))
	}
	return tlsTexts{
		cert:         memory.text(name, pemText("CERTIFICATE", own.Certificate...)),
		key:          memory.text(name, pemText("PRIVATE KEY", key)),
		minVersion:   memory.text(name, minVersion),
		cipherSuites: memory.text(name, joinNames(config.CipherSuites, tls.CipherSuiteName)),
		curves:       memory.text(name, joinNames(config.CurvePreferences, tls.CurveID.String)),
	}
}

// authorities returns nil for a nil pool, which stands for the machine's authorities in Go and in the library.
func authorities(field string, pool *x509.CertPool, memory *cMemory) *C.char {
	if pool == nil {
		return nil
	}
	certificates, err := certificatesOf(pool)
	if err != nil {
		memory.fail(unsupported(field, err.Error()))
	}
	return memory.text(field, pemText("CERTIFICATE", certificates...))
}

func setClientTLS(options *C.struct_rb_server_options, config *tls.Config, memory *cMemory) {
	texts := readTLS("TLS", config, memory)
	options.tls_cert_pem, options.tls_key_pem = texts.cert, texts.key
	options.tls_min_version, options.tls_cipher_suites, options.tls_curves = texts.minVersion, texts.cipherSuites, texts.curves
	switch config.ClientAuth {
	case tls.NoClientCert:
		return
	case tls.RequireAndVerifyClientCert:
		options.tls_verify = C.RB_VERIFY_REQUIRED
	case tls.VerifyClientCertIfGiven:
		options.tls_verify = C.RB_VERIFY_OPTIONAL
	default:
		memory.fail(unsupported("TLS.ClientAuth "+config.ClientAuth.String(), "the server verifies each certificate that it asks for"))
	}
	options.tls_ca_pem = authorities("TLS.ClientCAs", config.ClientCAs, memory)
}

func setClusterTLS(options *C.struct_rb_server_options, config *tls.Config, memory *cMemory) {
	texts := readTLS("Cluster.TLS", config, memory)
	options.cluster_cert_pem, options.cluster_key_pem = texts.cert, texts.key
	options.cluster_tls_min_version, options.cluster_tls_cipher_suites, options.cluster_tls_curves = texts.minVersion, texts.cipherSuites, texts.curves
	options.cluster_tls_server_name = memory.text("Cluster.TLS.ServerName", config.ServerName)
	options.cluster_tls_insecure = C.bool(config.InsecureSkipVerify)
	if config.ClientAuth != tls.NoClientCert && config.ClientAuth != tls.RequireAndVerifyClientCert {
		memory.fail(unsupported("Cluster.TLS.ClientAuth "+config.ClientAuth.String(), "TLS between members is always mutual"))
	}
	switch {
	case config.RootCAs == nil:
		options.cluster_ca_pem = authorities("Cluster.TLS.ClientCAs", config.ClientCAs, memory)
	case config.ClientCAs == nil || config.ClientCAs.Equal(config.RootCAs):
		options.cluster_ca_pem = authorities("Cluster.TLS.RootCAs", config.RootCAs, memory)
	default:
		memory.fail(unsupported("Cluster.TLS.ClientCAs other than RootCAs", "a cluster has one list of authorities"))
	}
}
