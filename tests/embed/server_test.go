package embedding

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"ringbus"
)

func TestClientSeesTheConfig(t *testing.T) {
	server := start(t, ringbus.Config{Name: "one", ConfigText: "max_payload: 4096"})
	nc := connect(t, server)
	if nc.ConnectedServerName() != "one" || nc.ConnectedServerId() != server.ID() || nc.MaxPayload() != 4096 || server.JetStreamIsCurrent() {
		t.Fatalf("the client sees %s, %s, %d", nc.ConnectedServerName(), nc.ConnectedServerId(), nc.MaxPayload())
	}
}

func TestTemporaryStoreIsRemoved(t *testing.T) {
	server := start(t, ringbus.Config{})
	must(bucket(t, connect(t, server), 1).PutString(patient(t), "key", "value"))
	temporary := server.StoreDir()
	must(os.Stat(temporary))
	server.Shutdown()
	if _, err := os.Stat(temporary); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the temporary store is left: %v", err)
	}
}

func TestRestartFindsTheData(t *testing.T) {
	config := ringbus.Config{StoreDir: t.TempDir()}
	server := start(t, config)
	must(bucket(t, connect(t, server), 1).PutString(patient(t), "key", "value"))
	_, err := ringbus.Start(local(config))
	expectError(t, err, "another server")
	expectError(t, server.Reload(local(ringbus.Config{})), "storage directory")
	server.Shutdown()
	if value := must(bucket(t, connect(t, start(t, config)), 1).Get(patient(t), "key")).Value(); string(value) != "value" {
		t.Fatalf("the key has %q", value)
	}
}

func TestBadConfigNamesItsPlace(t *testing.T) {
	cluster := func(route string) *ringbus.Cluster { return &ringbus.Cluster{Port: -1, Routes: []string{route}} }
	for wanted, config := range map[string]ringbus.Config{
		"config:2:1: unknown field \"wrong\"": {ConfigText: "\nwrong: 1"},
		"ConfigText contains a NUL":           {ConfigText: "debug: true\x00authorization { token: a }"},
		"Port is 70000":                       {Port: 70000},
		"Shards is -1":                        {Shards: -1},
		"NoJetStream excludes":                {NoJetStream: true, StoreDir: "data"},
		"Cluster.Routes[0] is no URL":         {Cluster: cluster("nats://a:secret@b:c")},
		"a cluster needs cluster_port":        {Cluster: &ringbus.Cluster{Name: "c"}},
		"address already in use":              {Port: must(net.Listen("tcp", "127.0.0.1:0")).Addr().(*net.TCPAddr).Port},
	} {
		_, err := ringbus.Start(local(config))
		expectError(t, err, wanted)
		if strings.Contains(err.Error(), "secret") {
			t.Fatalf("%v shows a password", err)
		}
	}
}

func TestInProcessCarriesMoreThanItsBuffers(t *testing.T) {
	server := start(t, ringbus.Config{})
	from, to := connect(t, server, nats.InProcessServer(server)), connect(t, server, nats.InProcessServer(server))
	sub := must(to.SubscribeSync("large"))
	check(t, to.Flush())
	for i := range 40 {
		check(t, from.Publish("large", bytes.Repeat([]byte{byte(i)}, 1<<20)))
	}
	for i := range 40 {
		if data := must(sub.NextMsg(limit)).Data; !bytes.Equal(data, bytes.Repeat([]byte{byte(i)}, 1<<20)) {
			t.Fatalf("message %d is damaged", i)
		}
	}
	check(t, from.Publish("large", []byte("last")))
	from.Close()
	must(sub.NextMsg(limit))
	server.Shutdown()
	until(t, "the client is closed", to.IsClosed)
}

func TestInProcessIsANetConn(t *testing.T) {
	server := start(t, ringbus.Config{})
	conn := must(server.InProcessConn())
	defer conn.Close()
	reader := bufio.NewReader(conn)
	must(reader.ReadString('\n'))
	check(t, conn.SetReadDeadline(time.Now().Add(time.Millisecond)))
	if _, err := reader.ReadByte(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("a read behind its deadline gives %v", err)
	}
	check(t, conn.SetReadDeadline(time.Now().Add(limit)))
	must(conn.Write([]byte("NONSENSE\r\n")))
	if rest := must(io.ReadAll(reader)); !bytes.Contains(rest, []byte("Unknown Protocol Operation")) {
		t.Fatalf("the server's last words are %q", rest)
	}
}

func TestIdleInProcessConnectionsNeedNoThreads(t *testing.T) {
	server := start(t, ringbus.Config{})
	before := entries("/proc/self/task")
	for range 500 {
		connect(t, server, nats.InProcessServer(server))
	}
	if more := entries("/proc/self/task") - before; more > 100 || server.Metrics().Connections != 500 {
		t.Fatalf("%d connections have %d threads", server.Metrics().Connections, more)
	}
}

func TestReloadIsWholeOrNothing(t *testing.T) {
	server := start(t, ringbus.Config{ConfigText: "authorization { token: old }"})
	old := connect(t, server, nats.Token("old"))
	expectError(t, server.Reload(local(ringbus.Config{ConfigText: "authorization { token: new }", Shards: 3})), "shards")
	connect(t, server, nats.Token("old"))
	check(t, server.Reload(local(ringbus.Config{ConfigText: "authorization { token: new }"})))
	until(t, "the old token's client is closed", old.IsClosed)
	connect(t, server, nats.Token("new"))
	expectError(t, server.Reload(local(ringbus.Config{Authenticator: everybody})), "cannot add or remove the Authenticator")
}

func TestReloadRequestKeepsTheLastConfig(t *testing.T) {
	const users = "accounts { SYS { users: [{user: sys, password: %s}] } }, system_account: SYS"
	server := start(t, ringbus.Config{ConfigText: fmt.Sprintf(users, "old")})
	check(t, server.Reload(local(ringbus.Config{ConfigText: fmt.Sprintf(users, "new")})))
	answer := must(connect(t, server, nats.UserInfo("sys", "new")).Request("$SYS.REQ.SERVER."+server.ID()+".RELOAD", nil, limit))
	if _, err := dial(server, nats.UserInfo("sys", "old")); err == nil || bytes.Contains(answer.Data, []byte("error")) {
		t.Fatalf("the old password is back, or the reload failed: %s", answer.Data)
	}
}

func TestLameDuckTellsClientsAndEnds(t *testing.T) {
	config := ringbus.Config{ConfigText: `lame_duck_grace_period: "1s"`}
	server := start(t, config)
	told := make(chan struct{})
	connect(t, server, nats.LameDuckModeHandler(func(nc *nats.Conn) { close(told); nc.Close() }))
	server.LameDuck()
	<-told
	if _, err := server.InProcessConn(); !errors.Is(err, ringbus.ErrShutdown) {
		t.Fatalf("after the lame duck mode a connection gives %v", err)
	}
}

func TestAllCallsBesideShutdown(t *testing.T) {
	for range 50 {
		server := start(t, ringbus.Config{})
		connect(t, server) // it keeps the lame duck mode from ending by itself
		var calls sync.WaitGroup
		for _, call := range []func(){
			server.LameDuck, server.WaitForShutdown, server.Shutdown, server.Shutdown,
			func() { server.Metrics(); server.JetStreamIsCurrent() },
			func() { _ = server.Reload(local(ringbus.Config{})) },
			func() {
				if conn, err := server.InProcessConn(); err == nil {
					must(io.Copy(io.Discard, conn))
				}
			},
		} {
			calls.Go(call)
		}
		calls.Wait()
		if err := server.Reload(local(ringbus.Config{})); !errors.Is(err, ringbus.ErrShutdown) {
			t.Fatalf("a late reload gives %v", err)
		}
	}
}

func TestEnvironmentSwitches(t *testing.T) {
	for _, row := range []struct {
		debug, monitor      string
		dbg, trace, hasPage bool
	}{{}, {monitor: "1", hasPage: true}, {debug: "1", dbg: true, hasPage: true}, {debug: "2", dbg: true, trace: true, hasPage: true}} {
		t.Setenv("UNIBUS_NATS_DEBUG", row.debug)
		t.Setenv("UNIBUS_NATS_MONITOR", row.monitor)
		var lines log
		server := start(t, ringbus.Config{Logger: lines.logger()})
		check(t, connect(t, server).Flush())
		switch url := server.MonitorURL(); {
		case row.hasPage && url == "http://127.0.0.1:8222":
			check(t, must(http.Get(url+"/healthz")).Body.Close())
		case url != "" || row.hasPage != lines.has("127.0.0.1:8222: bind"): // another program may have the port
			t.Fatalf("%+v: the monitor is %q", row, url)
		}
		server.Shutdown()
		if !lines.has(`level=INFO msg="Server is ready"`) || lines.has("level=DEBUG ") != row.dbg || lines.has("level=DEBUG-4 ") != row.trace {
			t.Fatalf("%+v: the log is %s", row, &lines.text)
		}
	}
}

func entries(folder string) int { return len(must(os.ReadDir(folder))) }

// usage is what a leak would raise.
type usage struct{ descriptors, goroutines, threads, mappedBytes, goBytes, cBytes int }

func measure() usage {
	debug.FreeOSMemory()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	var pages int
	must(fmt.Sscan(string(must(os.ReadFile("/proc/self/statm"))), &pages))
	return usage{entries("/proc/self/fd"), runtime.NumGoroutine(), entries("/proc/self/task"), pages * os.Getpagesize(), int(stats.HeapAlloc), cHeapBytes()}
}

func TestThousandStartsLeakNothing(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	config := local(ringbus.Config{Authenticator: everybody, MonitorPort: ringbus.AnyPort})
	cycles := func(count int) {
		for i := range count {
			config.Logger = new(log).logger()
			server := must(ringbus.Start(config))
			nc := must(dial(server, []nats.Option{nats.InProcessServer(server), nats.Name("tcp")}[i%2]))
			js := must(jetstream.New(nc))
			must(js.CreateStream(context.Background(), jetstream.StreamConfig{Name: "S"}))
			must(js.Publish(context.Background(), "S", nil))
			server.Shutdown()
			nc.Close()
		}
	}
	cycles(200)
	before := measure()
	cycles(1000)
	until(t, fmt.Sprintf("the usage is back at %+v", before), func() bool {
		now := measure()
		return now.descriptors <= before.descriptors && now.goroutines <= before.goroutines
	})
	// Go's runtime keeps the threads that it has once needed, and malloc its arenas.
	now := measure()
	if now.threads > before.threads+50 || now.mappedBytes > before.mappedBytes+1<<30 || now.goBytes > before.goBytes+200_000 ||
		now.cBytes > before.cBytes+200_000 || entries(os.TempDir()) > 0 {
		t.Fatalf("the usage has grown from %+v to %+v, or a store is left", before, now)
	}
}

func TestTransportIsNamed(t *testing.T) {
	if name := start(t, ringbus.Config{ConfigText: "transport: epoll"}).Transport(); name != "epoll" {
		t.Fatal(name)
	}
}
