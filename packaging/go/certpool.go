package ringbus

import (
	"crypto/x509"
	"errors"
	"reflect"
)

// certificatesOf returns the DER of a pool's certificates.
//
// crypto/x509 has no call for that, so this reads the pool's private list. Each step is checked by reflection, and the result by
// CertPool.Equal: a release of Go with another layout gives an error, never other authorities.
func certificatesOf(pool *x509.CertPool) ([][]byte, error) {
	hidden := errors.New("this release of Go hides the pool's certificates; name a ca_file in ConfigText")
	list := reflect.ValueOf(pool).Elem().FieldByName("lazyCerts")
	if list.Kind() != reflect.Slice || list.Type().Elem().Kind() != reflect.Struct {
		return nil, hidden
	}
	var certificates [][]byte
	found := x509.NewCertPool()
	for i := range list.Len() {
		if constraint := list.Index(i).FieldByName("constraint"); constraint.IsValid() && !constraint.IsZero() {
			return nil, errors.New("a certificate of the pool has a constraint")
		}
		field := list.Index(i).FieldByName("getCert")
		if !field.IsValid() {
			return nil, hidden
		}
		get, ok := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Interface().(func() (*x509.Certificate, error))
		if !ok {
			return nil, hidden
		}
		certificate, err := get()
		if err != nil {
			return nil, err
		}
		found.AddCert(certificate)
		certificates = append(certificates, certificate.Raw)
	}
	switch {
	case !found.Equal(pool):
		return nil, hidden
	case len(certificates) == 0: // the library would trust the machine's authorities
		return nil, errors.New("the pool is empty")
	}
	return certificates, nil
}
