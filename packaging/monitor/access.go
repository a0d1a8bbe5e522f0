package main

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
)

// onlyLocalHosts keeps the pages from a web site whose name resolves to the loopback.
func onlyLocalHosts(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if !strings.EqualFold(host, "localhost") && !net.ParseIP(host).IsLoopback() {
			http.Error(w, "ringbus-monitor does not answer for this Host: use localhost", http.StatusForbidden)
			return
		}
		pages.ServeHTTP(w, r)
	})
}

// remoteAccess is the listener for other hosts. It reads its files at each use, so a renewal needs no restart.
type remoteAccess struct {
	address, cert, key, token, authorities string
}

func (a *remoteAccess) declareFlags() {
	flag.StringVar(&a.address, "metrics", "", "a `host:port` that serves the metrics to other hosts, over TLS")
	flag.StringVar(&a.cert, "metrics-cert", "", "a `file` with that listener's certificate")
	flag.StringVar(&a.key, "metrics-key", "", "a `file` with its key")
	flag.StringVar(&a.token, "metrics-token", "", "a `file` with the bearer token that its clients must send")
	flag.StringVar(&a.authorities, "metrics-ca", "", "a `file` with the authorities whose certificates its clients must show")
}

func (a *remoteAccess) check() error {
	switch {
	case *a == remoteAccess{}:
		return nil
	case a.address == "":
		return errors.New("-metrics-cert, -metrics-key, -metrics-token and -metrics-ca need -metrics")
	case a.cert == "" || a.key == "":
		return errors.New("-metrics needs -metrics-cert and -metrics-key")
	case a.token == "" && a.authorities == "":
		return errors.New("-metrics needs a login: -metrics-token, -metrics-ca or both")
	}
	_, err := a.readTLS(nil)
	if err == nil && a.token != "" {
		_, err = a.readToken()
	}
	return err
}

func (a *remoteAccess) readTLS(*tls.ClientHelloInfo) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(a.cert, a.key)
	if err != nil {
		return nil, fmt.Errorf("-metrics-cert, -metrics-key: %w", err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}}
	if a.authorities == "" {
		return config, nil
	}
	text, err := os.ReadFile(a.authorities)
	if err != nil {
		return nil, fmt.Errorf("-metrics-ca: %w", err)
	}
	config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	if !config.ClientCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("-metrics-ca: %s has no certificate", a.authorities)
	}
	return config, nil
}

func (a *remoteAccess) readToken() ([]byte, error) {
	text, err := os.ReadFile(a.token)
	if err != nil {
		return nil, fmt.Errorf("-metrics-token: %w", err)
	}
	if text = bytes.TrimSpace(text); len(text) == 0 {
		return nil, fmt.Errorf("-metrics-token: %s is empty", a.token)
	}
	return text, nil
}

func (a *remoteAccess) listen() (net.Listener, error) {
	return tls.Listen("tcp", a.address, &tls.Config{GetConfigForClient: a.readTLS})
}

// hasToken compares digests, so its time tells neither the token nor its length.
func (a *remoteAccess) hasToken(r *http.Request) bool {
	token, err := a.readToken()
	if err != nil {
		log.Print(err)
		return false
	}
	scheme, sent, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	want, got := sha256.Sum256(token), sha256.Sum256([]byte(sent))
	return strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(want[:], got[:]) == 1
}

// guard demands the token, if there is one. The handshake has checked the client's certificate.
func (a *remoteAccess) guard(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.token != "" && !a.hasToken(r) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "the bearer token is missing or wrong", http.StatusUnauthorized)
			return
		}
		pages.ServeHTTP(w, r)
	})
}
