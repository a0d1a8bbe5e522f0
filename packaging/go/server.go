// Package ringbus runs a NATS server with JetStream inside a Go program. It links the installed libringbus by cgo.
//
//	server, err := ringbus.Start(ringbus.Config{StoreDir: "data"})
//	if err != nil { ... }
//	defer server.Shutdown()
//	nc, err := nats.Connect("", nats.InProcessServer(server))
package ringbus

/*
#cgo pkg-config: ringbus
#include <ringbus/ringbus.h>

extern void ringbusLog(uintptr_t handle, int level, char *line);
extern void ringbusDecide(uintptr_t handle, struct rb_auth_ticket *ticket);

static void pass_log(void *ctx, int level, const char *line)
{
    ringbusLog((uintptr_t)ctx, level, (char *)line);
}

static void pass_decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    ringbusDecide((uintptr_t)ctx, ticket);
}

// The handle is no address, so it must not stand in a pointer that Go's collector sees.
static struct rb_server *start(struct rb_server_options options, uintptr_t handle, bool logs, bool decides, char *error, size_t error_cap)
{
    options.log = logs ? pass_log : NULL;
    options.decide = decides ? pass_decide : NULL;
    options.log_ctx = options.decide_ctx = (void *)handle;
    return rb_server_start(&options, error, error_cap);
}
*/
import "C"

import (
	"context"
	"errors"
	"fmt"
	"runtime/cgo"
	"sync"
	"sync/atomic"
	"time"
)

const (
	errorBytes = 2048
	// The library must not be stopped while a call waits in it, so Wait returns to Go this often.
	waitSlice = 50 * time.Millisecond
)

// ErrShutdown is the error of calls to a server that has been shut down.
var ErrShutdown = errors.New("ringbus: the server has been shut down")

// Server is a running server. Any goroutine may call its methods, also after Shutdown.
type Server struct {
	id, name, storeDir, transport                string
	clientURL, monitorURL, websocketURL, mqttURL string
	clusterPort                                  int

	config   atomic.Pointer[Config] // for the callbacks
	debug    bool                   // the environment asks for a debug log
	handle   cgo.Handle
	ctx      context.Context // ends when Shutdown begins
	cancel   context.CancelFunc
	reloads  sync.Mutex
	shutdown sync.Once

	lock   sync.Mutex
	server *C.struct_rb_server // nil once Shutdown has begun
	calls  sync.WaitGroup      // that use server
}

// Start returns when clients can connect. A member of a cluster may not have met the others by then: see JetStreamIsCurrent.
func Start(config Config) (*Server, error) {
	var memory cMemory
	defer memory.free()
	options, err := config.options(&memory)
	if err != nil {
		return nil, fmt.Errorf("ringbus: %w", err)
	}
	s := &Server{debug: debugSwitch()}
	s.config.Store(&config)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.handle = cgo.NewHandle(s)
	var message [errorBytes]C.char
	server := C.start(options, C.uintptr_t(s.handle), config.Logger != nil, config.Authenticator != nil, &message[0], errorBytes)
	if server == nil {
		s.Shutdown()
		return nil, errors.New("ringbus: " + C.GoString(&message[0]))
	}
	s.server = server
	s.id = C.GoString(C.rb_server_id(server))
	s.name = C.GoString(C.rb_server_name(server))
	s.storeDir = C.GoString(C.rb_server_store_directory(server))
	s.transport = C.GoString(C.rb_server_transport(server))
	s.clientURL = C.GoString(C.rb_server_client_url(server))
	s.monitorURL = C.GoString(C.rb_server_monitor_url(server))
	s.websocketURL = C.GoString(C.rb_server_websocket_url(server))
	s.mqttURL = C.GoString(C.rb_server_mqtt_url(server))
	s.clusterPort = int(C.rb_server_cluster_port(server))
	return s, nil
}

// use runs call, which Shutdown waits for. It reports false, and runs nothing, once Shutdown has begun.
func (s *Server) use(call func(server *C.struct_rb_server)) bool {
	s.lock.Lock()
	server := s.server
	if server != nil {
		s.calls.Add(1)
		defer s.calls.Done()
	}
	s.lock.Unlock()
	if server != nil {
		call(server)
	}
	return server != nil
}

// Shutdown closes all connections, and returns when the ports and the store are free. The Logger must not call it.
func (s *Server) Shutdown() {
	s.shutdown.Do(func() {
		s.lock.Lock()
		server := s.server
		s.server = nil
		s.lock.Unlock()
		s.cancel()
		s.calls.Wait()
		C.rb_server_stop(server)
		s.handle.Delete()
	})
}

// LameDuck takes no new clients, sends the connected ones away over lame_duck_duration, and then shuts the server down.
// A Shutdown from another goroutine cuts that short.
func (s *Server) LameDuck() {
	s.use(func(server *C.struct_rb_server) { C.rb_server_lame_duck(server) })
	s.WaitForShutdown()
}

// WaitForShutdown returns when the server has been shut down: by the program, or by itself because its certificate was revoked.
func (s *Server) WaitForShutdown() {
	ended := false
	wait := func(server *C.struct_rb_server) { ended = bool(C.rb_server_wait(server, C.int64_t(waitSlice))) }
	for !ended && s.use(wait) {
	}
	s.Shutdown()
}

// Reload puts config in force: all of it or, with an error, nothing. What needs a restart is an error.
func (s *Server) Reload(config Config) error {
	s.reloads.Lock()
	defer s.reloads.Unlock()
	switch before := s.config.Load(); {
	case (before.Authenticator == nil) != (config.Authenticator == nil):
		return errors.New("ringbus: a reload cannot add or remove the Authenticator")
	case (before.Logger == nil) != (config.Logger == nil):
		return errors.New("ringbus: a reload cannot add or remove the Logger")
	}
	var memory cMemory
	defer memory.free()
	options, err := config.options(&memory)
	if err != nil {
		return fmt.Errorf("ringbus: %w", err)
	}
	err = ErrShutdown
	s.use(func(server *C.struct_rb_server) {
		var message [errorBytes]C.char
		if C.rb_server_reload_options(server, &options, &message[0], errorBytes) {
			s.config.Store(&config)
			err = nil
		} else {
			err = errors.New("ringbus: " + C.GoString(&message[0]))
		}
	})
	return err
}

// JetStreamIsCurrent reports whether JetStream takes requests: it is on, and in a cluster this server is current with a meta leader.
func (s *Server) JetStreamIsCurrent() (current bool) {
	s.use(func(server *C.struct_rb_server) { current = bool(C.rb_server_jetstream_current(server)) })
	return current
}

// Metrics are totals since the start, except Connections and Subscriptions, which are of now.
type Metrics struct {
	Connections, TotalConnections, Subscriptions uint64
	InMsgs, InBytes, OutMsgs, OutBytes           uint64
	SlowConsumers, StaleConnections              uint64
}

// Metrics returns the server's counters; after Shutdown they are zero.
func (s *Server) Metrics() Metrics {
	var m C.struct_rb_server_metrics
	s.use(func(server *C.struct_rb_server) { C.rb_server_metrics(server, &m, C.sizeof_struct_rb_server_metrics) })
	return Metrics{
		Connections: uint64(m.connections), TotalConnections: uint64(m.connections_total), Subscriptions: uint64(m.subscriptions),
		InMsgs: uint64(m.in_messages), InBytes: uint64(m.in_bytes), OutMsgs: uint64(m.out_messages), OutBytes: uint64(m.out_bytes),
		SlowConsumers: uint64(m.slow_consumers), StaleConnections: uint64(m.stale_connections),
	}
}

// ClientURL is "nats://HOST:PORT" or "tls://HOST:PORT" with the real port. All interfaces show as 127.0.0.1.
func (s *Server) ClientURL() string { return s.clientURL }

// MonitorURL is empty without a monitor.
func (s *Server) MonitorURL() string { return s.monitorURL }

// WebsocketURL is empty without such a listener.
func (s *Server) WebsocketURL() string { return s.websocketURL }

// MQTTURL is empty without such a listener.
func (s *Server) MQTTURL() string { return s.mqttURL }

// ClusterPort is the port that other servers dial; 0 without a cluster.
func (s *Server) ClusterPort() int { return s.clusterPort }

// StoreDir is the directory with JetStream's data; empty if JetStream is off.
func (s *Server) StoreDir() string { return s.storeDir }

// ID is new at each start.
func (s *Server) ID() string { return s.id }

// Name is the configured name, or the ID.
func (s *Server) Name() string { return s.name }

// Transport is the network driver in use: "uring", "epoll" or "dpdk".
func (s *Server) Transport() string { return s.transport }

// Version is the library's, like "0.6.0".
func Version() string { return C.GoString(C.rb_server_version()) }
