package embedding

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"ringbus"
)

func TestClientCertificates(t *testing.T) {
	ca, stranger := issue("ca", nil, true), issue("stranger", nil, true)
	between := issue("between", ca, true)
	client := issue("ann", between, false)
	client.Certificate = append(client.Certificate, between.Certificate[0])
	logins := make(chan *ringbus.Login, 1)
	config := ringbus.Config{TLS: mutual(issue("server", ca, false), ca), Authenticator: recording(logins)}
	config.TLS.ClientCAs = pool(issue("unused", nil, true))
	config.TLS.ClientCAs.AppendCertsFromPEM(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate[0]}))
	server := start(t, config)
	connect(t, server, nats.Secure(mutual(client, ca)))
	if seen := (<-logins).Certificates; len(seen) != 2 || !seen[0].Equal(client.Leaf) || !seen[1].Equal(between.Leaf) {
		t.Fatalf("the authenticator sees %d certificates", len(seen))
	}
	without := nats.Secure(&tls.Config{RootCAs: pool(ca)})
	forged := nats.Secure(&tls.Config{RootCAs: pool(ca), GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return issue("ann", stranger, false), nil
	}})
	for _, option := range []nats.Option{without, forged} {
		if _, err := dial(server, option); err == nil {
			t.Fatal("a client without a good certificate is in")
		}
	}
	must(nats.Connect("", nats.InProcessServer(server))).Close() // needs no TLS, as with nats-server
	<-logins

	config.TLS.ClientAuth = tls.VerifyClientCertIfGiven
	check(t, server.Reload(local(config)))
	connect(t, server, without)
	if _, err := dial(server, forged); err == nil || len((<-logins).Certificates) != 0 {
		t.Fatal("an optional certificate is not verified")
	}
}

func TestReloadRenewsCertificateAndAuthority(t *testing.T) {
	old, fresh := issue("old", nil, true), issue("new", nil, true)
	server := start(t, ringbus.Config{TLS: mutual(issue("server", old, false), old)})
	before := connect(t, server, nats.Secure(mutual(issue("ann", old, false), old)))
	check(t, server.Reload(local(ringbus.Config{TLS: mutual(issue("server", fresh, false), fresh)})))
	connect(t, server, nats.Secure(mutual(issue("ann", fresh, false), fresh)))
	until(t, "the old authority's client is closed", before.IsClosed)
}

func TestVersionsSuitesAndCurves(t *testing.T) {
	ca := issue("ca", nil, true)
	own := []tls.Certificate{*issue("server", ca, false)}
	const suite = tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
	old := nats.Secure(&tls.Config{RootCAs: pool(ca), MaxVersion: tls.VersionTLS12})
	server := start(t, ringbus.Config{TLS: &tls.Config{
		Certificates: own, CipherSuites: []uint16{suite, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}, CurvePreferences: []tls.CurveID{tls.CurveP256},
	}})
	if state := must(connect(t, server, old).TLSConnectionState()); state.CipherSuite != suite || state.CurveID != tls.CurveP256 {
		t.Fatalf("agreed on %s and %s", tls.CipherSuiteName(state.CipherSuite), state.CurveID)
	}
	_, err := dial(start(t, ringbus.Config{TLS: &tls.Config{Certificates: own, MinVersion: tls.VersionTLS13}}), old)
	expectError(t, err, "protocol version")
	server = start(t, ringbus.Config{TLS: &tls.Config{Certificates: own, CipherSuites: []uint16{}}})
	connect(t, server, nats.Secure(&tls.Config{RootCAs: pool(ca)}))
	_, err = dial(server, old)
	expectError(t, err, "protocol version")
}

func TestConfigThatHasServedElsewhere(t *testing.T) {
	ca := issue("ca", nil, true)
	for _, serve := range []func(net.Listener, *tls.Config){
		func(l net.Listener, c *tls.Config) { http.Serve(tls.NewListener(l, c), nil) },
		func(l net.Listener, c *tls.Config) { (&http.Server{TLSConfig: c}).ServeTLS(l, "", "") },
	} {
		shared, listener := mutual(issue("server", ca, false), ca), must(net.Listen("tcp", "127.0.0.1:0"))
		ended := make(chan struct{})
		go func() { serve(listener, shared); close(ended) }()
		must(tls.Dial("tcp", listener.Addr().String(), mutual(issue("ann", ca, false), ca))).Close()
		listener.Close()
		<-ended
		config := ringbus.Config{TLS: shared, Cluster: &ringbus.Cluster{Name: "c", Host: "127.0.0.1", Port: -1, TLS: shared}}
		server := start(t, config)
		check(t, server.Reload(local(config)))
		connect(t, server, nats.Secure(shared))
	}
}

func TestTimeoutOfRoutes(t *testing.T) {
	ca := issue("ca", nil, true)
	cluster := ringbus.Cluster{Host: "127.0.0.1", Port: -1, TLS: mutual(issue("server", ca, false), ca), TLSTimeout: 7 * time.Second}
	page := must(http.Get(start(t, ringbus.Config{Cluster: &cluster, MonitorPort: -1}).MonitorURL() + "/varz"))
	defer page.Body.Close()
	if text := string(must(io.ReadAll(page.Body))); !strings.Contains(text, `"tls_timeout": 7`) {
		t.Fatal(text)
	}
	cluster.TLSTimeout = 7
	_, err := ringbus.Start(local(ringbus.Config{Cluster: &cluster}))
	expectError(t, err, "Cluster.TLSTimeout is 7ns")
}

type sealedKey struct{ crypto.Signer }

func TestWhatCannotBeHonouredIsNamed(t *testing.T) {
	ca := issue("ca", nil, true)
	for wanted, change := range map[string]func(*tls.Config){
		"GetCertificate": func(c *tls.Config) {
			c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return ca, nil }
		},
		"GetConfigForClient": func(c *tls.Config) {
			c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return c, nil }
		},
		"VerifyPeerCertificate": func(c *tls.Config) {
			c.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error { return nil }
		},
		"VerifyConnection":      func(c *tls.Config) { c.VerifyConnection = func(tls.ConnectionState) error { return nil } },
		"KeyLogWriter":          func(c *tls.Config) { c.KeyLogWriter = io.Discard },
		"NextProtos":            func(c *tls.Config) { c.NextProtos = []string{"nats"} },
		"MinVersion TLS 1.0":    func(c *tls.Config) { c.MinVersion = tls.VersionTLS10 },
		"MaxVersion TLS 1.2":    func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 },
		"ClientAuth RequireAny": func(c *tls.Config) { c.ClientAuth = tls.RequireAnyClientCert },
		"Certificates has 0":    func(c *tls.Config) { c.Certificates = nil },
		"Certificates has 2":    func(c *tls.Config) { c.Certificates = append(c.Certificates, *ca) },

		"Certificates[0].OCSPStaple": func(c *tls.Config) { c.Certificates[0].OCSPStaple = []byte{1} },
		"Certificates[0].PrivateKey": func(c *tls.Config) { c.Certificates[0].PrivateKey = sealedKey{} },

		"ClientCAs is not supported: the pool is empty": func(c *tls.Config) { c.RootCAs, c.ClientCAs = nil, pool() },
		"ClientCAs is not supported: a certificate of the pool has a constraint": func(c *tls.Config) {
			c.RootCAs, c.ClientCAs = nil, pool()
			c.ClientCAs.AddCertWithConstraint(ca.Leaf, func([]*x509.Certificate) error { return nil })
		},
	} {
		config := mutual(issue("server", ca, false), ca)
		change(config)
		_, err := ringbus.Start(local(ringbus.Config{TLS: config}))
		expectError(t, err, ": TLS."+wanted)
		_, err = ringbus.Start(local(ringbus.Config{Cluster: &ringbus.Cluster{Host: "127.0.0.1", Port: -1, TLS: config}}))
		expectError(t, err, ": Cluster.TLS."+wanted)
	}
	config := mutual(issue("server", ca, false), ca)
	config.ClientCAs = pool(issue("other", nil, true))
	_, err := ringbus.Start(local(ringbus.Config{Cluster: &ringbus.Cluster{Host: "127.0.0.1", Port: -1, TLS: config}}))
	expectError(t, err, "ClientCAs other than RootCAs")
}
