// Tests of packaging/go through nats.go. They are a module of their own, so that the package requires nothing.
package embedding

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"ringbus"
)

const limit = 120 * time.Second // for anything that must happen

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Fatalf("the error is %v, wanted one with %q", err, part)
	}
}

func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(limit); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("waited in vain until " + what)
		}
	}
}

func local(config ringbus.Config) ringbus.Config {
	config.Host = "127.0.0.1"
	if config.Port == 0 {
		config.Port = ringbus.AnyPort
	}
	if config.Shards == 0 {
		config.Shards = 2
	}
	return config
}

func start(t *testing.T, config ringbus.Config) *ringbus.Server {
	t.Helper()
	server, err := ringbus.Start(local(config))
	check(t, err)
	t.Cleanup(server.Shutdown)
	return server
}

func dial(server *ringbus.Server, options ...nats.Option) (*nats.Conn, error) {
	quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	return nats.Connect(server.ClientURL(), append([]nats.Option{nats.NoReconnect(), nats.Timeout(limit), quiet}, options...)...)
}

func connect(t *testing.T, server *ringbus.Server, options ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := dial(server, options...)
	check(t, err)
	t.Cleanup(nc.Close)
	return nc
}

func bucket(t *testing.T, nc *nats.Conn, replicas int) jetstream.KeyValue {
	t.Helper()
	kv, err := must(jetstream.New(nc)).CreateOrUpdateKeyValue(patient(t), jetstream.KeyValueConfig{Bucket: "users", Replicas: replicas})
	check(t, err)
	return kv
}

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	return ctx
}

// holdPort returns a port that a server can listen at, and that the system gives to nobody else.
func holdPort(t *testing.T) int {
	fd := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0))
	t.Cleanup(func() { syscall.Close(fd) })
	check(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	check(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	return must(syscall.Getsockname(fd)).(*syscall.SockaddrInet4).Port
}

type log struct {
	sync.Mutex
	text bytes.Buffer
}

func (l *log) Write(line []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.text.Write(line)
}

func (l *log) has(part string) bool {
	l.Lock()
	defer l.Unlock()
	return strings.Contains(l.text.String(), part)
}

func (l *log) await(t *testing.T, part string) {
	t.Helper()
	until(t, "the log has "+part, func() bool { return l.has(part) })
}

func (l *log) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// issue makes a certificate for loopback and for the DNS name "bus". Without an issuer it signs itself.
func issue(name string, issuer *tls.Certificate, authority bool) *tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name}, IsCA: authority, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"bus"}, IPAddresses: []net.IP{{127, 0, 0, 1}},
	}
	signer := issuer
	if issuer == nil {
		signer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der := must(x509.CreateCertificate(rand.Reader, template, signer.Leaf, key.Public(), signer.PrivateKey))
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: must(x509.ParseCertificate(der))}
}

func pool(authorities ...*tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, authority := range authorities {
		pool.AddCert(authority.Leaf)
	}
	return pool
}

func mutual(own, authority *tls.Certificate) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{*own}, RootCAs: pool(authority), ClientCAs: pool(authority), ClientAuth: tls.RequireAndVerifyClientCert,
	}
}
