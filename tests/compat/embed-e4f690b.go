// A program written against the Go module of release e4f690b. It uses each exported name, and needs no other module.
//
//	embed KIT_FOLDER SCRATCH_FOLDER      says what is not as it was; exit code 1 then
package main

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"ringbus"
)

const (
	patience = 120 * time.Second
	nkey     = "UAB2CB576PHBBPQ5ODORRZ2LYCMWPZGWGCN2KDK7DXOIMZASKUY3RLKK" // its seed is the bytes 0 to 31
	text     = `accounts { APP {} }, authorization { timeout: 60 }, trace: true, websocket { listen: "127.0.0.1:-1", no_tls: true }, mqtt { listen: "127.0.0.1:-1" }`
)

var wrong, traced atomic.Bool

func check(rules ...bool) {
	for i, good := range rules {
		if _, _, line, _ := runtime.Caller(1); !good {
			wrong.Store(true)
			fmt.Printf("embed-e4f690b.go:%d: rule %d does not hold\n", line, i+1)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func soon(good func() bool) bool {
	for end := time.Now().Add(patience); !good() && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
	return good()
}

// traces notes that a line has come at the level of the protocol trace.
type traces struct{ slog.Handler }

func (traces) Handle(_ context.Context, record slog.Record) error {
	traced.CompareAndSwap(false, record.Level == ringbus.LevelTrace)
	return nil
}

type client struct {
	net.Conn
	lines *bufio.Reader
	info  string
}

func meet(conn net.Conn) *client {
	conn.SetDeadline(time.Now().Add(patience))
	lines := bufio.NewReader(conn)
	return &client{conn, lines, must(lines.ReadString('\n'))}
}

func dial(url string) *client {
	return meet(must(net.Dial("tcp", url[strings.Index(url, "//")+2:])))
}

func (c *client) secure(config *tls.Config) error {
	conn := tls.Client(c.Conn, config)
	c.Conn, c.lines = conn, bufio.NewReader(conn)
	return conn.Handshake()
}

// says sends a request, and reads until a line has the text.
func (c *client) says(request, text string) bool {
	io.WriteString(c, request)
	for {
		if line, err := c.lines.ReadString('\n'); strings.Contains(line, text) || err != nil {
			return err == nil
		}
	}
}

func authenticate(ctx context.Context, login *ringbus.Login) (*ringbus.Grant, error) {
	_, limited := ctx.Deadline()
	check(limited, login.ID > 0, len(login.Nonce) > 0)
	switch {
	case login.Type == ringbus.InProcess:
		check(login.RemoteAddr == netip.AddrPort{}, !login.NkeyVerified)
		return &ringbus.Grant{User: "service", Lifetime: time.Second}, nil
	case !login.NkeyVerified:
		return nil, errors.New("no signature")
	}
	var certificates []*x509.Certificate = login.Certificates
	said := ringbus.ClientOptions{Username: "u", Password: "p", Token: "t", Nkey: nkey, Sig: login.Options.Sig, JWT: "e30", Name: "n", Lang: "go", Version: "9"}
	check(login.Type == ringbus.Standard, login.Options == said, login.RemoteAddr.Addr().IsLoopback(), len(certificates) > 0 && certificates[0].Subject.CommonName == "client")
	return &ringbus.Grant{User: "guest", Account: "APP", Permissions: &ringbus.Permissions{
		Publish:   ringbus.SubjectPermission{Allow: []string{"open.>"}, Deny: []string{"open.not"}},
		Subscribe: ringbus.SubjectPermission{Deny: []string{"secret"}},
		Response:  &ringbus.ResponsePermission{MaxMsgs: 1, Expires: time.Minute},
	}}, nil
}

// single has a server with every kind of listener, TLS and logins.
func single(scratch string, own, peer *tls.Config) {
	var authenticator ringbus.Authenticator = ringbus.AuthenticatorFunc(authenticate)
	own.ClientAuth, own.CipherSuites, own.CurvePreferences = tls.RequireAndVerifyClientCert, []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384}, []tls.CurveID{tls.CurveP256}
	config := ringbus.Config{
		Name: "single", Host: "127.0.0.1", Port: ringbus.AnyPort, ConfigText: text, StoreDir: scratch + "/store", JetStream: true, TLS: own,
		Authenticator: ringbus.AuthenticatorFunc(authenticator.Authenticate), Logger: slog.New(traces{slog.NewTextHandler(io.Discard, &slog.HandlerOptions{Level: ringbus.LevelTrace})}),
		MonitorPort: ringbus.AnyPort, UnixSocket: scratch + "/socket", Shards: 1, StartTimeout: patience,
	}
	var server *ringbus.Server = must(ringbus.Start(config))
	check(server.Name() == "single", server.StoreDir() == scratch+"/store/jetstream", server.ClusterPort() == 0, server.JetStreamIsCurrent())
	for scheme, url := range map[string]string{"tls": server.ClientURL(), "http": server.MonitorURL(), "ws": server.WebsocketURL(), "mqtt": server.MQTTURL()} {
		check(strings.HasPrefix(url, scheme+"://127.0.0.1:"))
	}
	check(strings.Contains(meet(must(net.Dial("unix", config.UnixSocket))).info, `"server_id":"`+server.ID()+`"`))

	guest, seed := dial(server.ClientURL()), make([]byte, ed25519.SeedSize)
	for i := range seed {
		seed[i] = byte(i)
	}
	nonce := strings.Split(strings.Split(guest.info, `"nonce":"`)[1], `"`)[0]
	signature := base64.RawURLEncoding.EncodeToString(ed25519.Sign(ed25519.NewKeyFromSeed(seed), []byte(nonce)))
	peer.MaxVersion = tls.VersionTLS12
	check(guest.secure(peer) == nil, guest.Conn.(*tls.Conn).ConnectionState().CipherSuite == own.CipherSuites[0])
	check(guest.says(`CONNECT {"user":"u","pass":"p","auth_token":"t","nkey":"`+nkey+`","sig":"`+signature+`","jwt":"e30","name":"n","lang":"go","version":"9"}`+"\r\nPING\r\n", "PONG"))
	check(guest.says("SUB secret 1\r\n", "Permissions Violation"), guest.says("PUB open.not 0\r\n\r\n", "Permissions Violation"), guest.says("PUB other 0\r\n\r\n", "Permissions Violation"))
	check(guest.says("SUB open.* 2\r\nPUB open.a answer 2\r\nhi\r\n", "MSG open.a"), guest.says("SUB answer 3\r\nPUB answer 0\r\n\r\n", "MSG answer"))
	check(guest.says("PUB answer 0\r\n\r\n", "Permissions Violation"), traced.Load())
	var m ringbus.Metrics
	check(soon(func() bool {
		m = server.Metrics()
		return m.Connections >= 1 && m.Subscriptions >= 2 && m.InMsgs >= 2 && m.OutMsgs >= 2 && m.InBytes >= 2 && m.OutBytes >= 2
	}), m.TotalConnections >= m.Connections, m.SlowConsumers+m.StaleConnections == 0)
	stranger := dial(server.ClientURL())
	check(stranger.secure(peer) == nil, stranger.says("CONNECT {}\r\n", "Authorization Violation"))
	check(meet(must(server.InProcessConn())).says("CONNECT {}\r\n", "User Authentication Expired"))

	own.MinVersion = tls.VersionTLS13
	check(server.Reload(config) == nil, dial(server.ClientURL()).secure(peer) != nil)
	config.Name = "renamed"
	check(server.Reload(config) != nil)
	go server.Shutdown()
	server.WaitForShutdown()
	_, err := server.InProcessConn()
	check(errors.Is(err, ringbus.ErrShutdown), errors.Is(server.Reload(config), ringbus.ErrShutdown), server.Metrics() == ringbus.Metrics{})
}

// cluster sends a message over a route with a login and TLS.
func cluster(own *tls.Config) {
	member := func(routes ...string) *ringbus.Server {
		return must(ringbus.Start(ringbus.Config{Host: "127.0.0.1", Port: ringbus.AnyPort, NoJetStream: true, Shards: 1, StartTimeout: patience, Cluster: &ringbus.Cluster{
			Name: "inside", Host: "127.0.0.1", Port: ringbus.AnyPort, Routes: routes, User: "route", Password: "a, b", TLS: own, PoolSize: -1, NoAdvertise: true, Advertise: "127.0.0.1",
		}}))
	}
	first := member()
	second := member(fmt.Sprintf("nats://127.0.0.1:%d", first.ClusterPort()))
	speaker, listener := dial(first.ClientURL()), dial(second.ClientURL())
	check(listener.says("CONNECT {}\r\nSUB across 1\r\nPING\r\n", "PONG"), speaker.says("CONNECT {}\r\nPING\r\n", "PONG"))
	check(soon(func() bool {
		return speaker.says("PUB across 0\r\n\r\nPING\r\n", "PONG") && listener.says("PING\r\n", "PONG") && second.Metrics().OutMsgs > 0
	}))
	late := dial(first.ClientURL())
	check(strings.Contains(late.info, `"cluster":"inside"`), !strings.Contains(late.info, "connect_urls"), first.StoreDir() == "", !first.JetStreamIsCurrent())
	listener.Close()
	check(soon(func() bool { return second.Metrics().Connections == 0 }))
	second.LameDuck()
	first.Shutdown()
}

func main() {
	kit, scratch := os.Args[1], os.Args[2]
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(must(os.ReadFile(kit + "/tls/ca.pem")))
	of := func(name string) *tls.Config {
		pair := must(tls.LoadX509KeyPair(kit+"/tls/"+name+".pem", kit+"/tls/"+name+"-key.pem"))
		return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool, ServerName: "localhost"}
	}
	types := []ringbus.ConnectionType{ringbus.Standard, ringbus.InProcess, ringbus.Websocket, ringbus.MQTT, ringbus.MQTTWebsocket, ringbus.Leafnode, ringbus.LeafnodeWebsocket}
	check(fmt.Sprint(types) == "[STANDARD IN_PROCESS WEBSOCKET MQTT MQTT_WS LEAFNODE LEAFNODE_WS]", strings.Count(ringbus.Version(), ".") == 2)
	single(scratch, of("server"), of("client"))
	cluster(of("server"))
	if wrong.Load() {
		os.Exit(1)
	}
}
