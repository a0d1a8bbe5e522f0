package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var scenarios = map[string]func(*session){
	"app_subscribe":   subscribe,
	"app_service":     func(s *session) { callService(s) },
	"app_inboxes":     func(s *session) { callService(s, nats.UseOldRequestStyle()) },
	"app_js_sync":     func(s *session) { publishOneByOne(s, jetstream.FileStorage, 32, 16, 600) },
	"app_js_lone":     func(s *session) { publishOneByOne(s, jetstream.FileStorage, 1, 1, 3000) },
	"app_js_shared":   func(s *session) { publishOneByOne(s, jetstream.FileStorage, 8, 1, 1500) },
	"app_js_memory":   func(s *session) { publishOneByOne(s, jetstream.MemoryStorage, 8, 1, 1500) },
	"app_js_delete":   deleteMessages,
	"app_js_purge":    purgeSubjects,
	"app_js_subjects": countSubjects,
	"app_js_confirm":  confirmJobs,
	"app_js_stages":   passThroughStages,
	"app_js_tenants":  writeToTenants,
	"app_kv_update":   countUp,
	"app_js_jobs":     workOneByOne,
	"app_js_entity":   loadEntities,
	"app_js_object":   getObject,
	"app_kv_get":      getKeys,
	"app_kv_keys":     listKeys,

	"neighbour_fast_sub":    func(s *session) { floodSubscriber(s, "quiet", fast) },
	"neighbour_slow_sub":    func(s *session) { floodSubscriber(s, "quiet", slow) },
	"neighbour_stopped_sub": func(s *session) { floodSubscriber(s, "quiet", stopped) },
	"neighbour_rate":        func(s *session) { floodSubscriber(s, "loud", fast) },
	"neighbour_js_fetch":    fetchSlowly,
	"neighbour_js_api":      floodJetStream,
}

func noise(length int) []byte {
	data := make([]byte, length)
	_, _ = rand.Read(data)
	return data
}

// scattered visits 0..count-1 in an order that no read-ahead follows.
func scattered(step, count int) int { return step * 7919 % count }

// admin returns a connection when JetStream answers.
func (s *session) admin() jetstream.JetStream {
	js := s.connect()
	s.retry(func() error {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "first", Replicas: len(s.servers)})
		return err
	})
	return js
}

func (s *session) addStream(js jetstream.JetStream, name string, retention jetstream.RetentionPolicy) {
	_, err := js.CreateStream(s.ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{name + ".*"}, Retention: retention, Replicas: len(s.servers)})
	s.need(err)
}

// addQueue makes a work queue with the consumer "workers".
func (s *session) addQueue(js jetstream.JetStream, name string) {
	s.addStream(js, name, jetstream.WorkQueuePolicy)
	_, err := js.CreateConsumer(s.ctx, name, jetstream.ConsumerConfig{Durable: "workers"})
	s.need(err)
}

// store publishes `each` messages to each of so many subjects behind a prefix.
func (s *session) store(js jetstream.JetStream, prefix string, subjects, each, length int) {
	data := noise(length)
	for i := range subjects * each {
		_, err := js.PublishAsync(fmt.Sprint(prefix, i%subjects), data, jetstream.WithStallWait(patience))
		s.need(err)
	}
	<-js.PublishAsyncComplete()
}

func (s *session) addBucket(keys, length int) {
	js := s.admin()
	_, err := js.CreateKeyValue(s.ctx, jetstream.KeyValueConfig{Bucket: "values", Replicas: len(s.servers)})
	s.need(err)
	s.store(js, "$KV.values.key", keys, 1, length)
}

func (s *session) bucket(js jetstream.JetStream) jetstream.KeyValue {
	bucket, err := js.KeyValue(s.ctx, "values")
	s.need(err)
	return bucket
}

func subscribe(s *session) {
	s.measure(100, func(number int, js jetstream.JetStream) {
		for i := range s.scaled(2000) {
			_, err := js.Conn().ChanSubscribe(fmt.Sprintf("device.%d.value.%d", number, i), make(chan *nats.Msg))
			s.need(err)
		}
		s.need(js.Conn().FlushWithContext(s.ctx))
	})
}

func callService(s *session, options ...nats.Option) {
	for range 8 {
		conn := s.connect().Conn()
		_, err := conn.QueueSubscribe("echo", "instances", func(msg *nats.Msg) { s.need(msg.Respond(msg.Data)) })
		s.need(err)
		s.need(conn.Flush())
	}
	question := noise(200)
	s.measure(32, func(_ int, js jetstream.JetStream) {
		for range s.scaled(1000) {
			answer, err := js.Conn().Request("echo", question, patience)
			s.need(err)
			s.expect("bytes", len(answer.Data), len(question))
		}
	}, options...)
}

func workOneByOne(s *session) {
	const workers = 4
	js, each := s.admin(), s.scaled(2000)
	s.addQueue(js, "jobs")
	s.store(js, "jobs.", workers, each, 500)
	s.measure(workers, func(_ int, js jetstream.JetStream) {
		consumer, err := js.Consumer(s.ctx, "jobs", "workers")
		s.need(err)
		for range each {
			job, err := consumer.Next()
			s.need(err)
			s.need(job.Ack())
		}
	})
}

func loadEntities(s *session) {
	const events = 20
	js, entities := s.admin(), s.scaled(10000)
	s.addStream(js, "entities", jetstream.LimitsPolicy)
	s.store(js, "entities.", entities, events, 1000)
	s.measure(4, func(number int, js jetstream.JetStream) {
		for i := range 250 {
			name, count := fmt.Sprint("reader", number), 0
			consumer, err := js.CreateConsumer(s.ctx, "entities", jetstream.ConsumerConfig{
				Name: name, FilterSubject: fmt.Sprint("entities.", scattered(4*i+number, entities)),
				AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, Replicas: 1})
			s.need(err)
			batch, err := consumer.Fetch(events)
			s.need(err)
			for range batch.Messages() {
				count++
			}
			s.expect("events", count, events)
			s.need(js.DeleteConsumer(s.ctx, "entities", name))
		}
	})
}

func countSubjects(s *session) {
	js, subjects := s.admin(), s.scaled(50000)
	s.addStream(js, "users", jetstream.LimitsPolicy)
	s.store(js, "users.", subjects, 4, 50)
	s.measure(1, func(_ int, js jetstream.JetStream) {
		stream, err := js.Stream(s.ctx, "users")
		s.need(err)
		for range 10 {
			info, err := stream.Info(s.ctx, jetstream.WithSubjectFilter("users.*"))
			s.need(err)
			s.expect("subjects", len(info.State.Subjects), subjects)
		}
	})
}

func getObject(s *session) {
	length := s.scaled(200) << 20
	files, err := s.admin().CreateObjectStore(s.ctx, jetstream.ObjectStoreConfig{Bucket: "files", Replicas: len(s.servers)})
	s.need(err)
	_, err = files.Put(s.ctx, jetstream.ObjectMeta{Name: "image"}, bytes.NewReader(noise(length)))
	s.need(err)
	s.measure(1, func(_ int, js jetstream.JetStream) {
		files, err := js.ObjectStore(s.ctx, "files")
		s.need(err)
		for range 5 {
			object, err := files.Get(s.ctx, "image")
			s.need(err)
			read, err := io.Copy(io.Discard, object)
			s.need(err)
			s.expect("bytes", int(read), length)
		}
	})
}

func getKeys(s *session) {
	const readers, length = 8, 2000
	keys := s.scaled(200000)
	s.addBucket(keys, length)
	s.measure(readers, func(number int, js jetstream.JetStream) {
		bucket := s.bucket(js)
		for i := range 6000 {
			entry, err := bucket.Get(s.ctx, fmt.Sprint("key", scattered(readers*i+number, keys)))
			s.need(err)
			s.expect("bytes", len(entry.Value()), length)
		}
	})
}

func listKeys(s *session) {
	keys := s.scaled(40000)
	s.addBucket(keys, 10000)
	s.measure(1, func(_ int, js jetstream.JetStream) {
		for range 3 {
			names, err := s.bucket(js).Keys(s.ctx)
			s.need(err)
			s.expect("keys", len(names), keys)
		}
	})
}
