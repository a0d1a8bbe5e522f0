// A program written against the Go module of release 7a3c307. It uses the names that embed-e4f690b.go does not.
//
//	embed KIT_FOLDER SCRATCH_FOLDER      says what is not as it was; exit code 1 then
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"ringbus"
)

const patience = 120 * time.Second

var wrong bool

func check(rules ...bool) {
	for i, good := range rules {
		if _, _, line, _ := runtime.Caller(1); !good {
			wrong = true
			fmt.Printf("embed-7a3c307.go:%d: rule %d does not hold\n", line, i+1)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Each limit allows 100 messages a second.
var grants = map[string]*ringbus.Grant{
	"messages": {User: "messages", MaxPublishRate: 100},
	"bytes":    {User: "bytes", MaxPublishBytesRate: 1000},
	"free":     {User: "free"},
	"negative": {User: "negative", MaxPublishRate: -1},
}

// takes logs in, publishes, and tells how long the server took to confirm that; -1 if it did not.
func takes(conn net.Conn, user string, count int) time.Duration {
	defer conn.Close()
	began, lines := time.Now(), bufio.NewScanner(conn)
	conn.SetDeadline(began.Add(patience))
	io.WriteString(conn, `CONNECT {"verbose":false,"user":"`+user+`"}`+"\r\n"+strings.Repeat("PUB a 10\r\nten bytes.\r\n", count)+"PING\r\n")
	for lines.Scan() {
		if lines.Text() == "PONG" {
			return time.Since(began)
		}
	}
	return -1
}

func main() {
	pair := must(tls.LoadX509KeyPair(os.Args[1]+"/tls/server.pem", os.Args[1]+"/tls/server-key.pem"))
	// As net/http leaves a Config that it serves with.
	shared := &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2", "http/1.1"}, SessionTicketKey: [32]byte{1}}
	shared.BuildNameToCertificate()
	server := must(ringbus.Start(ringbus.Config{
		Host: "127.0.0.1", Port: ringbus.AnyPort, MonitorPort: ringbus.AnyPort, ConfigText: "authorization { timeout: 60 }", Shards: 1, StartTimeout: patience,
		Cluster: &ringbus.Cluster{Name: "inside", Host: "127.0.0.1", Port: ringbus.AnyPort, TLS: shared, TLSTimeout: 7 * time.Second},
		Authenticator: ringbus.AuthenticatorFunc(func(_ context.Context, login *ringbus.Login) (*ringbus.Grant, error) {
			return grants[login.Options.Username], nil
		}),
	}))
	client := http.Client{Transport: &http.Transport{}} // no proxy
	varz := strings.Join(strings.Fields(string(must(io.ReadAll(must(client.Get(server.MonitorURL()+"/varz")).Body)))), "")
	check(slices.Contains([]string{"uring", "epoll"}, server.Transport()), strings.Contains(varz, `"tls_timeout":7`))
	try := func(user string, count int) time.Duration { return takes(must(server.InProcessConn()), user, count) }
	check(try("messages", 200) >= 800*time.Millisecond, try("bytes", 200) >= 800*time.Millisecond, try("free", 5000) >= 0, try("negative", 0) < 0)
	server.Shutdown()
	if wrong {
		os.Exit(1)
	}
}
