package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	censusSubject  = "$SYS.REQ.SERVER.PING.STATSZ"
	censusPeriod   = 5 * time.Second
	answerTimeout  = time.Minute // unless the HTTP client gives up earlier
	answerBytesMax = 64 << 20    // as in the server
)

// server is the sender of an answer in the system account.
type server struct {
	Name    string `json:"name"`
	ID      string `json:"id"` // changes with each start
	Cluster string `json:"cluster"`
	Version string `json:"ver"`
	seen    time.Time
}

// hasMetrics is false for a nats-server, and for ringbus before 0.6.0.
func (s server) hasMetrics() bool {
	return strings.Contains(s.Version, "+ringbus")
}

// envelope is an answer in JSON. It has either data or an error.
type envelope struct {
	Server server          `json:"server"`
	Data   json.RawMessage `json:"data"`
	Error  *refusal        `json:"error"`
}

// refusal is an error with a status of HTTP.
type refusal struct {
	Code        int    `json:"code"`
	Description string `json:"description"`
}

func (r *refusal) Error() string {
	return r.Description
}

// cluster has the servers that have answered since the program's start. It forgets none: Prometheus alerts for a
// stopped server only while that is a target.
type cluster struct {
	conn    *nats.Conn
	lock    sync.Mutex
	servers map[string]server // by name
}

// join logs in, and keeps the list of servers current until the program ends.
func join(user login) (*cluster, error) {
	conn, err := user.connect()
	if err != nil {
		return nil, fmt.Errorf("cannot log in: %w", err)
	}
	c := &cluster{conn: conn, servers: map[string]server{}}
	inbox := conn.NewInbox()
	if _, err := conn.Subscribe(inbox, c.note); err != nil {
		return nil, err
	}
	census := func() error { return conn.PublishRequest(censusSubject, inbox, nil) }
	// The server has reported a lacking permission when it answers the flush.
	if err := errors.Join(census(), conn.Flush(), conn.LastError()); err != nil {
		return nil, err
	}
	first, err := conn.Request(censusSubject, nil, answerTimeout)
	if err != nil {
		return nil, fmt.Errorf("no server answers %s; is the user one of the system account? %w", censusSubject, err)
	}
	c.note(first)
	go func() {
		for range time.Tick(censusPeriod) {
			_ = census() // fails only without a connection, which is logged
		}
	}()
	return c, nil
}

// note takes an answer to the census. The system account also reaches other clusters and leaf nodes, which it leaves out.
func (c *cluster) note(msg *nats.Msg) {
	var answer envelope
	if json.Unmarshal(msg.Data, &answer) != nil || answer.Server.ID == "" {
		return
	}
	found := answer.Server
	if found.ID != c.conn.ConnectedServerId() && (found.Cluster == "" || found.Cluster != c.conn.ConnectedClusterName()) {
		return
	}
	found.seen = time.Now()
	c.lock.Lock()
	defer c.lock.Unlock()
	if c.servers[found.Name].ID != found.ID {
		log.Printf("Found the server %q, version %s", found.Name, found.Version)
	}
	c.servers[found.Name] = found
}

// list returns the servers by name.
func (c *cluster) list() []server {
	c.lock.Lock()
	defer c.lock.Unlock()
	return slices.SortedFunc(maps.Values(c.servers), func(a, b server) int { return cmp.Compare(a.Name, b.Name) })
}

// ask sends $SYS.REQ.SERVER.<id>.<request>. The server compresses the answer, which crosses routes.
func (c *cluster) ask(ctx context.Context, to server, request string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	// The answer is lost with the connection.
	lost := c.conn.StatusChanged(nats.RECONNECTING)
	defer c.conn.RemoveStatusListener(lost)
	go func() {
		select {
		case <-lost:
			cancel()
		case <-ctx.Done():
		}
	}()
	if !c.conn.IsConnected() {
		return nil, nats.ErrDisconnected
	}
	answer, err := c.conn.RequestMsgWithContext(ctx, &nats.Msg{Subject: "$SYS.REQ.SERVER." + to.ID + "." + request,
		Header: nats.Header{"Accept-Encoding": {"gzip"}}, Data: body})
	if err != nil {
		return nil, err
	}
	if answer.Header.Get("Content-Encoding") != "gzip" {
		return answer.Data, nil
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(answer.Data))
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(unpacked, answerBytesMax+1))
	if len(text) > answerBytesMax {
		return nil, errors.New("the answer is larger than 64 MiB")
	}
	return text, err
}

// askText asks for a page that is no JSON, so that an envelope is a refusal.
func (c *cluster) askText(ctx context.Context, to server, request string) ([]byte, error) {
	text, err := c.ask(ctx, to, request, nil)
	var answer envelope
	if err == nil && json.Unmarshal(text, &answer) == nil && answer.Error != nil {
		err = answer.Error
	}
	if err != nil {
		return nil, fmt.Errorf("the server %q does not answer %s: %w", to.Name, request, err)
	}
	return text, nil
}
