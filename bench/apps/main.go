// Command apps runs one app_ or neighbour_ scenario of the benchmark (../README.md) through nats.go,
// against servers that run.sh has started, and prints a line of JSON as ringbus_load does.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const patience = 5 * time.Minute

// affixes are the parts of a scenario's name that only say how its servers are prepared.
var affixes = regexp.MustCompile(`^(cluster|leaf|gateway|hops)_|_slow$|_used$`)

type server struct{ port, pid string }

// A session is one scenario on one set of servers. Any error ends the program.
type session struct {
	ctx       context.Context
	label     string
	scenario  string
	servers   []server
	onlyPort  string // of all further connections; empty: they go to each server in turn
	percent   int
	connected int
	reported  sync.Once
}

func (s *session) report(fields map[string]any) {
	s.reported.Do(func() {
		fields["server"], fields["scenario"] = s.label, s.scenario
		line, _ := json.Marshal(fields)
		fmt.Println(string(line))
		if fields["ok"] != true {
			os.Exit(1)
		}
		os.Exit(0)
	})
}

func (s *session) need(err error) {
	if err != nil {
		s.report(map[string]any{"ok": false, "error": strings.ReplaceAll(err.Error(), `"`, "'")})
	}
}

func (s *session) expect(what string, got, wanted int) {
	if got != wanted {
		s.need(fmt.Errorf("%d %s instead of %d", got, what, wanted))
	}
}

// scaled returns a size of the scenario.
func (s *session) scaled(count int) int { return max(1, count*s.percent/100) }

// retry repeats what fails while the servers start.
func (s *session) retry(try func() error) {
	deadline := time.Now().Add(30 * time.Second)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			s.need(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (s *session) connect(options ...nats.Option) jetstream.JetStream {
	var conn *nats.Conn
	url := "127.0.0.1:" + cmp.Or(s.onlyPort, s.servers[s.connected%len(s.servers)].port)
	s.connected++
	s.retry(func() (err error) {
		conn, err = nats.Connect(url, append(options, nats.NoReconnect())...)
		return err
	})
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(500),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { s.need(err) }))
	s.need(err)
	return js
}

// measure runs work on so many new connections at once, and reports what the servers have used for it.
func (s *session) measure(count int, work func(number int, js jetstream.JetStream), options ...nats.Option) {
	clients := make([]jetstream.JetStream, count)
	for number := range clients {
		clients[number] = s.connect(options...)
	}
	var running sync.WaitGroup
	before, start := s.usage(), time.Now()
	for number, js := range clients {
		running.Go(func() { work(number, js) })
	}
	running.Wait()
	took, after := time.Since(start), s.usage()
	s.report(map[string]any{
		"ok":          true,
		"time_ms":     took.Milliseconds(),
		"cpu_ms":      (after.cpu - before.cpu).Milliseconds(),
		"rss_mib":     after.residentBytes >> 20,
		"read_mib":    (after.readBytes - before.readBytes) >> 20,
		"written_mib": (after.writtenBytes - before.writtenBytes) >> 20,
	})
}

func main() {
	s := &session{}
	flag.StringVar(&s.label, "l", "server", "name of the server in the report")
	flag.IntVar(&s.percent, "n", 100, "size of the scenario, in percent")
	flag.Func("N", "PORT:PID of a server; once for each", func(text string) error {
		port, pid, found := strings.Cut(text, ":")
		if !found {
			return errors.New("not PORT:PID")
		}
		s.servers = append(s.servers, server{port, pid})
		return nil
	})
	quiet := flag.String("quiet", "", "be the quiet client of a neighbour_ scenario, and ask this subject")
	flag.Parse()
	s.scenario = flag.Arg(0)
	run, known := scenarios[affixes.ReplaceAllString(s.scenario, "")]
	if *quiet != "" {
		run, known = func(s *session) { askQuietly(s, *quiet) }, true
	}
	if !known || len(s.servers) == 0 {
		s.need(errors.New("unknown scenario, or no server"))
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	s.ctx = ctx
	context.AfterFunc(ctx, func() { s.need(ctx.Err()) })
	run(s)
}
