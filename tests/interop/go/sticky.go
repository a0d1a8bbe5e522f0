package main

import (
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// work runs workers that consume with the default buffer, for tests/features/clients/test_sticky.py.
// It prints the worker and the subject of each message, until its input ends.
func work(server, workers string) {
	for worker := range got(strconv.Atoi(workers)) {
		js := got(jetstream.New(got(nats.Connect("nats://" + server))))
		got(got(js.Consumer(within(patience), "S", "C")).Consume(func(message jetstream.Msg) {
			fmt.Printf("%d-%d %s\n", os.Getpid(), worker, message.Subject())
			must(message.Ack())
		}))
	}
	got(io.Copy(io.Discard, os.Stdin))
}
