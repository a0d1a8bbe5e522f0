// The loads of the neighbour_ scenarios. Publishers and receivers use bare sockets: nats.go would
// read a socket at full speed, however slow the subscriber is.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// What a receiver reads in a tick, in bytes.
const (
	tick    = 10 * time.Millisecond
	stopped = 0
	slow    = 100_000
	fast    = 1 << 62
)

// A load counts what it has got from the servers.
type load struct{ bytes, closed, answers, refusals atomic.Int64 }

// beside starts a load when the quiet client is ready, and reports both. That client is a process of
// its own, so that it shares neither scheduler nor garbage collector with the load.
func (s *session) beside(client, responder server, subject string, start func(*load)) {
	program, err := os.Executable()
	s.need(err)
	quiet := exec.Command(program, "-N", client.port+":0", "-N", responder.port+":0",
		"-n", strconv.Itoa(s.percent), "-quiet", subject)
	// A thread that sleeps in the kernel must leave others to send and receive.
	quiet.Env, quiet.Stderr = append(os.Environ(), "GOMAXPROCS=4"), os.Stderr
	output, err := quiet.StdoutPipe()
	s.need(err)
	s.need(quiet.Start())
	documents, fields := json.NewDecoder(output), map[string]any{}
	documents.UseNumber()
	read := func() {
		s.need(documents.Decode(&fields))
		if fields["ok"] == false {
			s.report(fields)
		}
	}
	read()
	var got load
	began := time.Now()
	start(&got)
	read()
	seconds := time.Since(began).Seconds()
	s.need(quiet.Wait())
	if got.answers.Load() > 0 {
		fields["load_answers_per_s"] = int(float64(got.answers.Load()) / seconds)
		fields["load_refusals"] = got.refusals.Load()
	} else if got.bytes.Load() > 0 {
		fields["load_kib_per_s"] = int(float64(got.bytes.Load()>>10) / seconds)
		fields["load_closed"] = got.closed.Load()
	} else {
		s.need(errors.New("the load has got nothing"))
	}
	s.report(fields)
}

// dial logs in, and sends `commands`. A server without users ignores the name.
func (s *session) dial(to server, user, commands string) net.Conn {
	conn, err := net.Dial("tcp", "127.0.0.1:"+to.port)
	s.need(err)
	_, err = fmt.Fprintf(conn, `CONNECT {"verbose":false,"headers":true,"user":%q,"pass":"p"}`+"\r\n%s", user, commands)
	s.need(err)
	return conn
}

// receive reads until it has `total` bytes or the server has closed the connection.
func (got *load) receive(conn net.Conn, perTick, total int64) {
	defer conn.Close()
	buffer, ticks := make([]byte, 256<<10), time.NewTicker(tick)
	// The first bytes show that messages come, also to a receiver that then stops.
	for wanted := int64(64 << 10); total > 0; wanted = min(perTick, total) {
		for total -= wanted; wanted > 0; {
			count, err := io.ReadAtLeast(conn, buffer[:min(wanted, int64(len(buffer)))], int(min(wanted, 4096)))
			if err != nil {
				got.closed.Add(1)
				return
			}
			got.bytes.Add(int64(count))
			wanted -= int64(count)
		}
		<-ticks.C
		// Only a write shows the end of a connection that has unread bytes.
		if _, err := conn.Write([]byte("PONG\r\n")); err != nil {
			got.closed.Add(1)
			return
		}
	}
}

// floodSubscriber publishes on the first server, as fast as that reads, to a subscriber on the last one.
func floodSubscriber(s *session, user string, perTick int64) {
	first, last := s.servers[0], s.servers[len(s.servers)-1]
	s.beside(first, last, echoSubject, func(got *load) {
		go func() {
			for {
				got.receive(s.dial(last, user, "SUB flood 1\r\n"), perTick, fast)
			}
		}()
		go func() {
			conn := s.dial(first, user, "")
			var batch bytes.Buffer
			for range 256 { // random, or a leaf node link would compress them away
				fmt.Fprintf(&batch, "PUB flood 1024\r\n%s\r\n", noise(1024))
			}
			for {
				_, err := conn.Write(batch.Bytes())
				s.need(err)
			}
		}()
	})
}

// leader returns the index of the server that leads a stream.
func (s *session) leader(js jetstream.JetStream, name string) int {
	if len(s.servers) == 1 {
		return 0
	}
	stream, err := js.Stream(s.ctx, name)
	s.need(err)
	number, err := strconv.Atoi(strings.TrimPrefix(stream.CachedInfo().Cluster.Leader, "bench"))
	s.need(err)
	return number - 1
}

// fetchSlowly lets a worker fetch large messages, in a cluster from another server than the stream's.
func fetchSlowly(s *session) {
	const batch, length = 500, 300_000
	js := s.admin()
	_, err := js.CreateStream(s.ctx, jetstream.StreamConfig{Name: "large", Subjects: []string{"large"}})
	s.need(err)
	for range batch {
		_, err := js.Publish(s.ctx, "large", noise(length))
		s.need(err)
	}
	home := s.leader(js, "large")
	near := s.servers[(home+1)%len(s.servers)]
	// Each fetch has a consumer of its own, so it finds all messages whatever became of the one before.
	pull := func() string {
		var name string
		s.retry(func() error {
			consumer, err := js.CreateConsumer(s.ctx, "large", jetstream.ConsumerConfig{InactiveThreshold: patience})
			if err == nil {
				name = consumer.CachedInfo().Name
			}
			return err
		})
		body := strconv.Itoa(batch)
		return fmt.Sprintf("SUB %s 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.large.%[1]s %[1]s %d\r\n%s\r\n", name, len(body), body)
	}
	first := pull()
	s.beside(near, s.servers[home], echoSubject, func(got *load) {
		go func() {
			for commands := first; ; commands = pull() {
				got.receive(s.dial(near, "quiet", commands), slow, batch*length)
			}
		}()
	})
}

// floodJetStream keeps 100 creations, 100 lists and 100 infos of another account in flight.
func floodJetStream(s *session) {
	home := s.servers[s.leader(s.admin(), "first")]
	var created atomic.Int64
	requests := []func() (string, []byte){
		func() (string, []byte) {
			name := fmt.Sprint("loud", created.Add(1))
			return "STREAM.CREATE." + name, fmt.Appendf(nil, `{"name":%q}`, name)
		},
		func() (string, []byte) { return "STREAM.LIST", nil },
		func() (string, []byte) { return "STREAM.INFO.loud0", nil },
	}
	var clients []jetstream.JetStream
	for range requests {
		clients = append(clients, s.connect(nats.UserInfo("loud", "p")))
	}
	_, err := clients[0].CreateStream(s.ctx, jetstream.StreamConfig{Name: "loud0"})
	s.need(err)
	s.beside(home, home, "$JS.API.STREAM.INFO.first", func(got *load) {
		for i := range 100 * len(requests) {
			conn, next := clients[i%len(requests)].Conn(), requests[i%len(requests)]
			go func() {
				for {
					subject, body := next()
					if err := request(conn, "$JS.API."+subject, body, quietTimeout); err == nil {
						got.answers.Add(1)
					} else if conn.IsClosed() {
						s.need(err)
					} else { // an overloaded server may drop a request, or answer it with an error
						got.refusals.Add(1)
					}
				}
			}()
		}
	})
}
