// The Go client on JetStream, for py/js_clients.py: what users do daily, across cut connections and restarts of the server.
//
//	interop HOST PORT
//
// It prints ["label", value] for each thing it saw; what differs from run to run is not printed. The line "restart" asks for another
// life of the server, killed and started on what it left; the answer is its new port, on a line of its own. The client is
// connected through a proxy, so that it finds the server at the same address after that.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// patience is how long anything may take that must happen.
const patience = 60 * time.Second

func rec(label string, values ...any) {
	var value any = values
	if len(values) == 1 {
		value = values[0]
	}
	text, err := json.Marshal([]any{label, value})
	must(err)
	fmt.Println(string(text))
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func got[T any](value T, err error) T {
	must(err)
	return value
}

// said is an error as the client's users see it.
func said(err error) any {
	var api *jetstream.APIError
	switch {
	case err == nil:
		return "no error"
	case errors.As(err, &api):
		return []any{api.Code, api.ErrorCode, api.Description}
	}
	return err.Error()
}

// within is a context that nothing cancels: the program ends first.
func within(limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	time.AfterFunc(limit+time.Second, cancel)
	return ctx
}

func until(what string, done func() bool) {
	for limit := time.Now().Add(patience); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(limit) {
			panic("it does not happen: " + what)
		}
	}
}

// proxy passes bytes on to the server, wherever it is now.
type proxy struct {
	mu       sync.Mutex
	listener net.Listener
	server   string
	conns    map[net.Conn]bool
}

func newProxy(server string) *proxy {
	p := &proxy{listener: got(net.Listen("tcp", "127.0.0.1:0")), server: server, conns: map[net.Conn]bool{}}
	go func() {
		for {
			client, err := p.listener.Accept()
			if err != nil {
				return
			}
			p.mu.Lock()
			server, err := net.Dial("tcp", p.server)
			if err == nil {
				p.conns[client], p.conns[server] = true, true
				go p.pass(client, server)
				go p.pass(server, client)
			} else {
				client.Close()
			}
			p.mu.Unlock()
		}
	}()
	return p
}

func (p *proxy) pass(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	to.Close()
	from.Close()
	p.mu.Lock()
	delete(p.conns, from)
	p.mu.Unlock()
}

func (p *proxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.conns {
		conn.Close()
	}
}

var answers = bufio.NewScanner(os.Stdin)

// restart returns when the server lives again.
func (p *proxy) restart() {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Println("restart")
	if !answers.Scan() {
		panic("nobody restarts the server")
	}
	host, _, _ := net.SplitHostPort(p.server)
	p.server = net.JoinHostPort(host, strings.TrimSpace(answers.Text()))
}

// connection is one more client, behind the proxy.
func (p *proxy) connection() *nats.Conn {
	return got(nats.Connect("nats://"+p.listener.Addr().String(), nats.MaxReconnects(-1), nats.ReconnectWait(20*time.Millisecond),
		nats.ReconnectJitter(0, 0), nats.IgnoreDiscoveredServers(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})))
}

func main() {
	if len(os.Args) == 4 {
		work(net.JoinHostPort(os.Args[1], os.Args[2]), os.Args[3])
		return
	}
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: interop HOST PORT [WORKERS]")
		os.Exit(2)
	}
	p := newProxy(net.JoinHostPort(os.Args[1], os.Args[2]))
	conn := p.connection()
	js := got(jetstream.New(conn, jetstream.WithDefaultTimeout(patience)))
	publishing(js)
	batches(js)
	consumers(js)
	priorities(js)
	breaks(p, js)
	keys(p, js)
	objects(js)
	conn.Close()
}
