// server.go - libringbus for Go, by cgo. Copy this file into a program.
package main

/*
#cgo pkg-config: ringbus
#include <ringbus/ringbus.h>
#include <stdlib.h>

// Without the const of rb_auth_decide, which cgo does not write for a function that Go exports.
extern void decideInGo(void *ctx, struct rb_auth_offer *offer, struct rb_auth_ticket *ticket);
*/
import "C"

import (
	"errors"
	"runtime/cgo"
	"strings"
	"time"
	"unsafe"
)

// Certificate holds PEM texts.
type Certificate struct{ Cert, Key, Authority []byte }

// Config describes one server of a cluster on loopback, on any free ports.
type Config struct {
	Name, Cluster string
	Routes        []string
	// TLS serves clients, and servers show it to each other.
	TLS Certificate
	// Authenticate decides each login. The server's threads wait for it.
	Authenticate func(user, password string) bool
}

// Server is a running server.
type Server struct {
	server *C.struct_rb_server
	handle *cgo.Handle // in C's memory, since C keeps the pointer
}

//export decideInGo
func decideInGo(ctx unsafe.Pointer, offer *C.struct_rb_auth_offer, ticket *C.struct_rb_auth_ticket) {
	authenticate := (*cgo.Handle)(ctx).Value().(func(string, string) bool)
	if authenticate(C.GoString(offer.user), C.GoString(offer.pass)) { // no answer is a refusal
		C.rb_auth_ticket_accept(ticket, &C.struct_rb_auth_grant{user: offer.user})
	}
}

// Start returns when clients can connect.
func Start(config Config) (*Server, error) {
	var texts []*C.char // the library borrows them during the start
	text := func(value string) *C.char {
		texts = append(texts, C.CString(value))
		return texts[len(texts)-1]
	}
	defer func() {
		for _, one := range texts {
			C.free(unsafe.Pointer(one))
		}
	}()
	s := &Server{handle: (*cgo.Handle)(C.malloc(C.sizeof_uintptr_t))}
	*s.handle = cgo.NewHandle(config.Authenticate)
	cert, key := text(string(config.TLS.Cert)), text(string(config.TLS.Key))
	options := C.struct_rb_server_options{
		struct_bytes:           C.sizeof_struct_rb_server_options, // with zeros, RB_SERVER_OPTIONS_INIT
		server_name:            text(config.Name),
		host:                   text("127.0.0.1"),
		port:                   -1,
		tls_cert_pem:           cert,
		tls_key_pem:            key,
		cluster_name:           text(config.Cluster),
		cluster_host:           text("127.0.0.1"),
		cluster_port:           -1,
		cluster_routes:         text(strings.Join(config.Routes, ",")),
		cluster_cert_pem:       cert,
		cluster_key_pem:        key,
		cluster_ca_pem:         text(string(config.TLS.Authority)),
		cluster_tls_timeout_ns: C.int64_t(5 * time.Second),
		decide_ctx:             unsafe.Pointer(s.handle),
	}
	if config.Authenticate != nil {
		options.decide = C.rb_auth_decide(C.decideInGo)
	}
	var message [512]C.char
	if s.server = C.rb_server_start(&options, &message[0], C.size_t(len(message))); s.server == nil {
		s.Stop()
		return nil, errors.New(C.GoString(&message[0]))
	}
	return s, nil
}

// ClientURL has the real port.
func (s *Server) ClientURL() string { return C.GoString(C.rb_server_client_url(s.server)) }

// ClusterPort is the port that other servers dial.
func (s *Server) ClusterPort() int { return int(C.rb_server_cluster_port(s.server)) }

// Stop closes all connections; Authenticate is not called afterwards.
func (s *Server) Stop() {
	C.rb_server_stop(s.server)
	s.handle.Delete()
	C.free(unsafe.Pointer(s.handle))
}
