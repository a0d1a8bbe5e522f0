package main

// The scenarios in which clients wait for durable writes.

import (
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

func publishOneByOne(s *session, clients, streams, each int) {
	js, data := s.admin(), noise(300)
	for i := range streams {
		s.addStream(js, fmt.Sprint("events", i), jetstream.LimitsPolicy)
	}
	s.measure(clients, func(number int, js jetstream.JetStream) {
		for range s.scaled(each) {
			_, err := js.Publish(s.ctx, fmt.Sprintf("events%d.new", number%streams), data)
			s.need(err)
		}
	})
}

// takeJobs gives `count` jobs of a queue to `work`, and fetches up to ten at a time.
func (s *session) takeJobs(js jetstream.JetStream, queue string, count int, work func(jetstream.Msg)) {
	consumer, err := js.Consumer(s.ctx, queue, "workers")
	s.need(err)
	for count > 0 {
		batch, err := consumer.Fetch(min(count, 10))
		s.need(err)
		for job := range batch.Messages() {
			work(job)
			count--
		}
		s.need(batch.Error())
	}
}

func confirmJobs(s *session) {
	const workers = 8
	js, each := s.admin(), s.scaled(1000)
	s.addQueue(js, "jobs")
	s.store(js, "jobs.", workers, each, 500)
	s.measure(workers, func(_ int, js jetstream.JetStream) {
		s.takeJobs(js, "jobs", each, func(job jetstream.Msg) { s.need(job.DoubleAck(s.ctx)) })
	})
}

func passThroughStages(s *session) {
	const workers = 4 // of each stage
	queues := []string{"ordered", "packed", "shipped"}
	js, each := s.admin(), s.scaled(1000)
	for _, name := range queues {
		s.addQueue(js, name)
	}
	s.store(js, queues[0]+".", workers, each, 400)
	s.measure((len(queues)-1)*workers, func(number int, js jetstream.JetStream) {
		stage := number / workers
		s.takeJobs(js, queues[stage], each, func(job jetstream.Msg) {
			_, err := js.Publish(s.ctx, queues[stage+1]+".new", job.Data())
			s.need(err)
			s.need(job.Ack())
		})
	})
}

func writeToTenants(s *session) {
	s.admin()
	tenants := s.scaled(500)
	s.measure(1, func(_ int, js jetstream.JetStream) {
		for i := range tenants {
			_, err := js.CreateStream(s.ctx, jetstream.StreamConfig{Name: fmt.Sprint("tenant", i), Replicas: len(s.servers)})
			s.need(err)
		}
		s.store(js, "tenant", tenants, 400, 1000)
	})
}

// A follower may answer a get with an older revision, so each client remembers its own.
func countUp(s *session) {
	const clients, length = 8, 200
	s.addBucket(clients, length)
	s.measure(clients, func(number int, js jetstream.JetStream) {
		bucket, key := s.bucket(js), fmt.Sprint("key", number)
		revision, err := bucket.Put(s.ctx, key, noise(length))
		s.need(err)
		for range s.scaled(600) {
			entry, err := bucket.Get(s.ctx, key)
			s.need(err)
			entry.Value()[0]++
			revision, err = bucket.Update(s.ctx, key, entry.Value(), revision)
			s.need(err)
		}
	})
}
