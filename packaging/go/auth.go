package ringbus

// #include <ringbus/ringbus.h>
import "C"

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"runtime/cgo"
	"runtime/debug"
	"strings"
	"time"
	"unsafe"
)

// Authenticator decides who a client is. Each login has a goroutine of its own, and the server serves other clients meanwhile.
// So Authenticate may use the bus, through a connection that it lets in without the bus.
type Authenticator interface {
	// Authenticate refuses the login by an error, a nil Grant or a panic. The server logs the error, and does not tell it to the client.
	// ctx ends at Shutdown, and when the server stops waiting (authorization.timeout).
	Authenticate(ctx context.Context, login *Login) (*Grant, error)
}

// AuthenticatorFunc makes an Authenticator of a function.
type AuthenticatorFunc func(ctx context.Context, login *Login) (*Grant, error)

// Authenticate calls f.
func (f AuthenticatorFunc) Authenticate(ctx context.Context, login *Login) (*Grant, error) {
	return f(ctx, login)
}

// ConnectionType has the names of allowed_connection_types.
type ConnectionType string

// The ways in which a client connects.
const (
	Standard          ConnectionType = "STANDARD"
	InProcess         ConnectionType = "IN_PROCESS"
	Websocket         ConnectionType = "WEBSOCKET"
	MQTT              ConnectionType = "MQTT"
	MQTTWebsocket     ConnectionType = "MQTT_WS"
	Leafnode          ConnectionType = "LEAFNODE"
	LeafnodeWebsocket ConnectionType = "LEAFNODE_WS"
)

// ClientOptions is what a client says in CONNECT. Nothing of it is proven.
type ClientOptions struct {
	Username, Password, Token string
	Nkey, Sig, JWT            string
	Name, Lang, Version       string
}

// Login is a client that waits to be let in.
type Login struct {
	ID      uint64
	Type    ConnectionType
	Options ClientOptions
	// Nonce is what Options.Sig must be a signature of.
	Nonce []byte
	// NkeyVerified says that Options.Nkey is a user's key, and that its owner has signed Nonce.
	NkeyVerified bool
	// RemoteAddr is zero inside the process and on a Unix socket.
	RemoteAddr netip.AddrPort
	// Certificates are those that the client sent, its own first. The server has verified them.
	Certificates []*x509.Certificate
}

// Grant lets a client in.
type Grant struct {
	// User is the client's name in the log and the monitor.
	User string
	// Account is one of ConfigText, or in operator mode a public key; empty: "$G".
	Account string
	// Permissions nil: everything is permitted.
	Permissions *Permissions
	// Lifetime ends the connection, rounded up to seconds; 0: never.
	Lifetime time.Duration
	// MaxPublishRate and MaxPublishBytesRate limit the messages and the bytes that the user publishes per second; 0: no limit.
	// Grants with the same Account and User share them.
	MaxPublishRate, MaxPublishBytesRate int64
}

// Permissions are those of a user in a configuration file.
type Permissions struct {
	Publish, Subscribe SubjectPermission
	// Response permits answers to received requests. Other publishes then need Publish.Allow.
	Response *ResponsePermission
}

// SubjectPermission permits what Allow matches and Deny does not. A nil Allow matches everything, and an empty one nothing.
type SubjectPermission struct {
	Allow, Deny []string
}

// ResponsePermission limits the answers to one request. 0: one message, two minutes; negative: no limit.
type ResponsePermission struct {
	MaxMsgs int
	Expires time.Duration
}

//export ringbusDecide
func ringbusDecide(handle C.uintptr_t, ticket *C.struct_rb_auth_ticket) {
	C.rb_auth_ticket_keep(ticket)
	go cgo.Handle(handle).Value().(*Server).decide(ticket)
}

// decide may outlast the server: a ticket that is kept stays valid.
func (s *Server) decide(ticket *C.struct_rb_auth_ticket) {
	defer C.rb_auth_ticket_drop(ticket) // a refusal, if there was no answer
	var memory cMemory
	defer memory.free()
	if err := s.authenticate(ticket, &memory); err != nil {
		C.rb_auth_ticket_refuse(ticket, memory.text("", strings.ReplaceAll(err.Error(), "\x00", "")))
	}
}

func (s *Server) authenticate(ticket *C.struct_rb_auth_ticket, memory *cMemory) (err error) {
	config, offer, ctx := s.config.Load(), C.rb_auth_ticket_offer(ticket), s.ctx
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("the authenticator panicked: %v", value)
			if config.Logger != nil {
				config.Logger.Error(err.Error(), "stack", string(debug.Stack()))
			}
		}
	}()
	if offer.timeout_ns > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(offer.timeout_ns))
		defer cancel()
	}
	login, err := readOffer(offer)
	if err != nil {
		return err
	}
	grant, err := config.Authenticator.Authenticate(ctx, login)
	if err != nil {
		return errors.New(err.Error()) // a nil pointer in err panics here, and not in the caller
	}
	if grant == nil {
		return errors.New("the authenticator gave no grant")
	}
	return accept(ticket, grant, memory)
}

func readOffer(offer *C.struct_rb_auth_offer) (*Login, error) {
	login := &Login{
		ID:   uint64(offer.client_id),
		Type: ConnectionType(C.GoString(offer.connection_type)),
		Options: ClientOptions{
			Username: C.GoString(offer.user), Password: C.GoString(offer.pass), Token: C.GoString(offer.token),
			Nkey: C.GoString(offer.nkey), Sig: C.GoString(offer.signature), JWT: C.GoString(offer.jwt),
			Name: C.GoString(offer.name), Lang: C.GoString(offer.lang), Version: C.GoString(offer.version),
		},
		Nonce:        []byte(C.GoString(offer.nonce)),
		NkeyVerified: bool(C.rb_auth_offer_signed(offer)),
	}
	if address, err := netip.ParseAddr(C.GoString(offer.peer_ip)); err == nil {
		login.RemoteAddr = netip.AddrPortFrom(address.Unmap(), uint16(offer.peer_port))
	}
	for _, der := range unsafe.Slice(offer.chain, offer.chain_count) {
		certificate, err := x509.ParseCertificate(C.GoBytes(unsafe.Pointer(der.bytes), C.int(der.len)))
		if err != nil {
			return nil, err
		}
		login.Certificates = append(login.Certificates, certificate)
	}
	return login, nil
}

func (permissions *Permissions) rules(memory *cMemory) *C.struct_rb_auth_rules {
	if permissions == nil {
		return nil
	}
	rules := (*C.struct_rb_auth_rules)(memory.take(C.sizeof_struct_rb_auth_rules))
	rules.publish_allow, rules.publish_allow_count = memory.texts("Publish.Allow", permissions.Publish.Allow)
	rules.publish_deny, rules.publish_deny_count = memory.texts("Publish.Deny", permissions.Publish.Deny)
	rules.subscribe_allow, rules.subscribe_allow_count = memory.texts("Subscribe.Allow", permissions.Subscribe.Allow)
	rules.subscribe_deny, rules.subscribe_deny_count = memory.texts("Subscribe.Deny", permissions.Subscribe.Deny)
	if response := permissions.Response; response != nil {
		rules.responses = true
		rules.responses_max = C.int64_t(max(response.MaxMsgs, -1))
		rules.responses_ttl_ns = C.int64_t(max(response.Expires, -1))
	}
	return rules
}

func accept(ticket *C.struct_rb_auth_ticket, grant *Grant, memory *cMemory) error {
	answer := C.struct_rb_auth_grant{
		user:    memory.text("Grant.User", grant.User),
		account: memory.text("Grant.Account", grant.Account),
		rules:   grant.Permissions.rules(memory),
	}
	if grant.Lifetime < 0 {
		memory.fail(errors.New("Grant.Lifetime is over"))
	}
	if grant.MaxPublishRate < 0 {
		memory.fail(errors.New("Grant.MaxPublishRate is negative"))
	}
	if grant.MaxPublishBytesRate < 0 {
		memory.fail(errors.New("Grant.MaxPublishBytesRate is negative"))
	}
	if memory.err != nil {
		return memory.err
	}
	seconds := min(math.Ceil(grant.Lifetime.Seconds()), math.MaxUint32)
	limits := C.struct_rb_auth_limits{
		max_publish_rate:       C.int64_t(grant.MaxPublishRate),
		max_publish_bytes_rate: C.int64_t(grant.MaxPublishBytesRate),
	}
	switch C.rb_auth_ticket_accept_limited(ticket, &answer, C.uint32_t(seconds), &limits) {
	case C.RB_AUTH_ANSWERED, C.RB_AUTH_LATE:
		return nil
	case C.RB_AUTH_UNKNOWN_ACCOUNT:
		return fmt.Errorf("Grant.Account %s is not configured", grant.Account)
	case C.RB_AUTH_BAD_NAME:
		return errors.New("Grant.User is too long, or has control characters")
	case C.RB_AUTH_BAD_SUBJECT:
		return errors.New("Grant.Permissions has an invalid subject, or too many")
	default:
		return errors.New("out of memory")
	}
}
