package main

// The scenarios in which clients wait for durable writes.

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// usedWrites come before the measurement of a used store. A log without replicas reuses its files by then.
const usedWrites = 8000

func publishOneByOne(s *session, storage jetstream.StorageType, clients, streams, each int) {
	js, data := s.admin(), noise(300)
	for i := range streams {
		_, err := js.CreateStream(s.ctx, jetstream.StreamConfig{
			Name: fmt.Sprint("events", i), Subjects: []string{fmt.Sprint("events", i, ".*")}, Storage: storage, Replicas: len(s.servers)})
		s.need(err)
	}
	if clients == 1 {
		s.useLeaderOf(js, "events0")
	}
	publish := func(js jetstream.JetStream, stream int) {
		_, err := js.Publish(s.ctx, fmt.Sprintf("events%d.new", stream), data)
		s.need(err)
	}
	if strings.HasSuffix(s.scenario, "_used") {
		for i := range s.scaled(usedWrites) {
			publish(js, i%streams)
		}
	}
	s.measure(clients, func(number int, js jetstream.JetStream) {
		for range s.scaled(each) {
			publish(js, number%streams)
		}
	})
}

// useLeaderOf makes further clients connect to the stream's leader. The floor names none, and leads on the first server.
func (s *session) useLeaderOf(js jetstream.JetStream, name string) {
	stream, err := js.Stream(s.ctx, name)
	s.need(err)
	number := 1
	if cluster := stream.CachedInfo().Cluster; cluster != nil && len(s.servers) > 1 {
		_, err = fmt.Sscanf(cluster.Leader, "bench%d", &number)
		s.need(err)
	}
	s.onlyPort = s.servers[number-1].port
}

// removeOneByOne has eight clients remove messages, each of which has a subject of its own, and wait for each answer.
func removeOneByOne(s *session, remove func(stream jetstream.Stream, number int) error) {
	const clients = 8
	js, each := s.admin(), s.scaled(1500)
	s.addStream(js, "events", jetstream.LimitsPolicy)
	s.store(js, "events.", clients*each, 1, 300)
	s.measure(clients, func(number int, js jetstream.JetStream) {
		stream, err := js.Stream(s.ctx, "events")
		s.need(err)
		for i := range each {
			s.need(remove(stream, number*each+i))
		}
	})
}

func deleteMessages(s *session) {
	removeOneByOne(s, func(stream jetstream.Stream, number int) error { return stream.DeleteMsg(s.ctx, uint64(number+1)) })
}

func purgeSubjects(s *session) {
	removeOneByOne(s, func(stream jetstream.Stream, number int) error {
		return stream.Purge(s.ctx, jetstream.WithPurgeSubject(fmt.Sprint("events.", number)))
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
