package ringbus

// #include <ringbus/ringbus.h>
import "C"

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/url"
	"strings"
	"time"
)

// AnyPort in place of a port lets the system choose a free one.
const AnyPort = -1

// Config describes a server. Fields that are not zero override ConfigText.
// The zero Config listens on port 4222 of all interfaces, asks for no login, and has JetStream with its store in the user's state directory.
// With AnyPort and without StoreDir the store is temporary, and ends with the server.
type Config struct {
	// Name is needed for JetStream in a cluster.
	Name string
	Host string
	Port int
	// ConfigText has the format of nats-server's configuration file.
	ConfigText string
	// StoreDir keeps JetStream's data, and turns JetStream on. Without one, Shutdown removes the data.
	StoreDir string
	// With ConfigText or Cluster, JetStream is off unless the text, StoreDir or JetStream turns it on.
	JetStream, NoJetStream bool
	// TLS serves clients. A field that the server cannot honour is an error.
	TLS     *tls.Config
	Cluster *Cluster
	// Authenticator decides all logins, in place of the users in ConfigText.
	Authenticator Authenticator
	// Logger gets each line on a thread of the server, which waits for it. Without one the server logs as ConfigText says.
	Logger *slog.Logger
	// MonitorPort opens the HTTP monitor and the dashboard on loopback.
	MonitorPort int
	// UnixSocket is the path of a socket to listen at, too.
	UnixSocket string
	// Shards is the number of threads that serve clients; 0: one for each core.
	Shards int
	// StartTimeout is how long Start may make no progress. 0: 5 s, and 30 s while it works on the store; negative: no limit.
	StartTimeout time.Duration
}

// Cluster makes the server a member of a cluster.
type Cluster struct {
	// Name is the same on all members.
	Name string
	// Host and Port are where the other members connect.
	Host string
	Port int
	// Routes are the URLs of members, like "nats://host:6222". The server's own may be among them.
	Routes []string
	// The server requires User and Password of other members, and sends them on routes whose URL has no login.
	User, Password string
	// TLS is mutual: both sides show a certificate, and verify the other's by RootCAs or ClientCAs.
	TLS *tls.Config
	// PoolSize is the number of connections to each member; 0: 3; -1: a single one.
	PoolSize int
	// NoAdvertise keeps the addresses of other members from clients.
	NoAdvertise bool
	// Advertise is the "host:port" that other members are told.
	Advertise string
	// TLSTimeout limits the TLS handshake of a route; 0: as ConfigText says, or 2 s.
	TLSTimeout time.Duration
}

// options returns the library's form of config. Its texts lie in memory.
func (config *Config) options(memory *cMemory) (C.struct_rb_server_options, error) {
	options := C.struct_rb_server_options{
		struct_bytes:     C.sizeof_struct_rb_server_options,
		server_name:      memory.text("Name", config.Name),
		host:             memory.text("Host", config.Host),
		port:             C.int32_t(memory.number("Port", config.Port, AnyPort, math.MaxUint16)),
		config_text:      memory.text("ConfigText", config.ConfigText),
		store_dir:        memory.text("StoreDir", config.StoreDir),
		monitor_port:     C.int32_t(memory.number("MonitorPort", config.MonitorPort, AnyPort, math.MaxUint16)),
		unix_socket:      memory.text("UnixSocket", config.UnixSocket),
		shards:           C.uint32_t(memory.number("Shards", config.Shards, 0, math.MaxInt32)),
		start_timeout_ns: C.int64_t(max(config.StartTimeout, -1)),
		in_process:       true,
	}
	switch wanted := config.JetStream || config.StoreDir != ""; {
	case wanted && config.NoJetStream:
		memory.fail(errors.New("NoJetStream excludes JetStream and StoreDir"))
	case wanted:
		options.jetstream = C.RB_JETSTREAM_ON
	case config.NoJetStream:
		options.jetstream = C.RB_JETSTREAM_OFF
	}
	if config.TLS != nil {
		setClientTLS(&options, config.TLS, memory)
	}
	if config.Cluster != nil {
		config.Cluster.set(&options, memory)
	}
	return options, memory.err
}

func (cluster *Cluster) set(options *C.struct_rb_server_options, memory *cMemory) {
	options.cluster_name = memory.text("Cluster.Name", cluster.Name)
	options.cluster_host = memory.text("Cluster.Host", cluster.Host)
	options.cluster_port = C.int32_t(memory.number("Cluster.Port", cluster.Port, AnyPort, math.MaxUint16))
	options.cluster_user = memory.text("Cluster.User", cluster.User)
	options.cluster_pass = memory.text("Cluster.Password", cluster.Password)
	options.cluster_pool_size = C.int32_t(memory.number("Cluster.PoolSize", cluster.PoolSize, -1, math.MaxInt32))
	options.cluster_no_advertise = C.bool(cluster.NoAdvertise)
	options.cluster_advertise = memory.text("Cluster.Advertise", cluster.Advertise)
	if cluster.TLSTimeout != 0 && cluster.TLSTimeout < time.Millisecond { // nats-server's field counts seconds
		memory.fail(fmt.Errorf("Cluster.TLSTimeout is %v; write a duration like 5 * time.Second", cluster.TLSTimeout))
	}
	options.cluster_tls_timeout_ns = C.int64_t(cluster.TLSTimeout)
	routes := make([]string, len(cluster.Routes))
	for i, route := range cluster.Routes {
		if !strings.Contains(route, "://") {
			route = "nats://" + route
		}
		address, err := url.Parse(route)
		if err != nil || address.Host == "" || strings.Contains(address.Host, ",") { // err would show the password
			memory.fail(fmt.Errorf("Cluster.Routes[%d] is no URL like nats://host:6222", i))
			return
		}
		if address.User == nil && cluster.User != "" {
			address.User = url.UserPassword(cluster.User, cluster.Password)
		}
		routes[i] = strings.ReplaceAll(address.String(), ",", "%2C")
	}
	options.cluster_routes = memory.text("Cluster.Routes", strings.Join(routes, ","))
	if cluster.TLS != nil {
		setClusterTLS(options, cluster.TLS, memory)
	}
}
