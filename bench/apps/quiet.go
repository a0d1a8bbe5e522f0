package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sys/unix"
)

const (
	quietInterval = 2 * time.Millisecond
	quietRequests = 1500
	quietTimeout  = 5 * time.Second
	echoSubject   = "quiet.echo"
)

// askQuietly is the quiet client of a neighbour_ scenario. It connects to the first server, and its
// responder to the second. It prints an empty document before the first request that counts.
func askQuietly(s *session, subject string) {
	conn, body := s.connect().Conn(), []byte(nil)
	if subject == echoSubject {
		body = make([]byte, 128)
		_, err := s.connect().Conn().Subscribe(subject, func(msg *nats.Msg) { s.need(msg.Respond(msg.Data)) })
		s.need(err)
	}
	s.retry(func() error { return request(conn, subject, body, time.Second) })
	fmt.Println("{}")

	took, late := make([]time.Duration, s.scaled(quietRequests)), make([]time.Duration, s.scaled(quietRequests))
	var unanswered atomic.Int64
	var asking sync.WaitGroup
	start := time.Now()
	for i := range took {
		due := start.Add(time.Duration(i) * quietInterval)
		sleepUntil(due)
		asking.Go(func() {
			late[i] = time.Since(due)
			err := request(conn, subject, body, quietTimeout-late[i])
			if took[i] = time.Since(due); err != nil || took[i] > quietTimeout {
				took[i] = quietTimeout
				unanswered.Add(1)
			}
		})
	}
	asking.Wait()
	s.report(map[string]any{
		"ok":              true,
		"p50_us":          percentile(took, 50),
		"p99_us":          percentile(took, 99),
		"max_us":          percentile(took, 100),
		"unanswered":      unanswered.Load(),
		"gen_late_p99_us": percentile(late, 99),
	})
}

// request also fails if the answer is an error of JetStream, which stands near its beginning.
func request(conn *nats.Conn, subject string, body []byte, timeout time.Duration) error {
	answer, err := conn.Request(subject, body, timeout)
	if err == nil && bytes.Contains(answer.Data[:min(len(answer.Data), 200)], []byte(`"error":`)) {
		return errors.New(string(answer.Data))
	}
	return err
}

// sleepUntil asks the kernel, because Go's timers are up to a millisecond late.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		span := unix.NsecToTimespec(int64(left))
		_ = unix.Nanosleep(&span, nil) // after a signal the loop sleeps again
	}
}

// percentile sorts the samples, and returns microseconds.
func percentile(samples []time.Duration, percent int) int64 {
	slices.Sort(samples)
	return samples[(len(samples)*percent-1)/100].Microseconds()
}
