package embedding

import (
	"context"
	"crypto/tls"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"ringbus"
)

func TestThreeNodesLoseOne(t *testing.T) {
	ca := issue("ca", nil, true)
	ports, routes := []int{holdPort(t), holdPort(t), holdPort(t)}, []string{}
	for _, port := range ports {
		routes = append(routes, fmt.Sprintf("nats://127.0.0.1:%d", port))
	}
	configs, servers := map[string]ringbus.Config{}, map[string]*ringbus.Server{}
	for i, name := range []string{"n1", "n2", "n3"} {
		configs[name] = ringbus.Config{Name: name, StoreDir: t.TempDir(), Authenticator: everybody, TLS: mutual(issue(name, ca, false), ca),
			Cluster: &ringbus.Cluster{Name: "c", Host: "127.0.0.1", Port: ports[i], Routes: routes, User: "route", Password: "a,b@c:/%",
				TLS: mutual(issue(name, ca, false), ca), PoolSize: -1, NoAdvertise: true}}
		servers[name] = start(t, configs[name])
		if i == 0 && servers[name].JetStreamIsCurrent() {
			t.Fatal("one server of three is current")
		}
	}
	open := func(name string) (*nats.Conn, jetstream.JetStream) {
		until(t, name+" is current", servers[name].JetStreamIsCurrent)
		nc := connect(t, servers[name], nats.Secure(mutual(issue("ann", ca, false), ca)))
		return nc, must(jetstream.New(nc))
	}
	stored := 0
	store := func(js jetstream.JetStream, count int) {
		for end := stored + count; stored < end; stored++ {
			until(t, "a message is stored", func() bool {
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				defer cancel()
				_, err := js.Publish(ctx, "S", []byte(strconv.Itoa(stored)), jetstream.WithMsgID(strconv.Itoa(stored)))
				return err == nil
			})
		}
	}
	open("n2")
	open("n3")
	nc, js := open("n1")
	if found := nc.DiscoveredServers(); len(found) != 0 {
		t.Fatalf("clients are told of %v", found)
	}
	lost := must(js.CreateStream(patient(t), jetstream.StreamConfig{Name: "S", Replicas: 3})).CachedInfo().Cluster.Leader
	store(js, 100)
	servers[lost].Shutdown()
	_, js = open(map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[lost])
	store(js, 100)
	servers[lost] = start(t, configs[lost])
	_, js = open(lost)
	stream := must(js.Stream(patient(t), "S"))
	until(t, "all replicas are current", func() bool {
		info, err := stream.Info(patient(t))
		return err == nil && len(info.Cluster.Replicas) == 2 && info.Cluster.Replicas[0].Current && info.Cluster.Replicas[1].Current
	})
	for i := range stored {
		if data := must(stream.GetMsg(patient(t), uint64(i+1))).Data; string(data) != strconv.Itoa(i) {
			t.Fatalf("message %d is %q", i, data)
		}
	}
}

func TestWhoJoinsACluster(t *testing.T) {
	ca, stranger := issue("ca", nil, true), issue("stranger", nil, true)
	member := func(change func(*ringbus.Cluster)) (*ringbus.Server, *log) {
		lines := new(log)
		cluster := &ringbus.Cluster{Name: "c", Host: "127.0.0.1", Port: ringbus.AnyPort, User: "route", Password: "secret",
			TLS: &tls.Config{Certificates: []tls.Certificate{*issue("member", ca, false)}, RootCAs: pool(ca)}}
		change(cluster)
		return start(t, ringbus.Config{Cluster: cluster, Logger: lines.logger()}), lines
	}
	for _, row := range []struct {
		refusal string
		change  func(*ringbus.Cluster)
	}{
		{"", func(c *ringbus.Cluster) { c.TLS.ServerName = "bus" }},
		{"", func(c *ringbus.Cluster) { c.TLS.ServerName, c.TLS.InsecureSkipVerify = "other", true }},
		{"valid for bus, not other", func(c *ringbus.Cluster) { c.TLS.ServerName = "other" }},
		{"authentication error", func(c *ringbus.Cluster) { c.Password = "wrong" }},
		{"unknown authority", func(c *ringbus.Cluster) { c.TLS.Certificates[0] = *issue("member", stranger, false) }},
	} {
		wanted := row.refusal
		first, firstLines := member(func(*ringbus.Cluster) {})
		second, lines := member(func(c *ringbus.Cluster) {
			c.Routes = []string{fmt.Sprintf("127.0.0.1:%d", first.ClusterPort())}
			row.change(c)
		})
		must(connect(t, first).Subscribe("ask", func(msg *nats.Msg) { _ = msg.Respond(nil) }))
		nc := connect(t, second)
		answered := func() bool { _, err := nc.Request("ask", nil, limit); return err == nil }
		if wanted == "" {
			until(t, "a request crosses the route", answered)
			continue
		}
		until(t, "a log has "+wanted, func() bool { return lines.has(wanted) || firstLines.has(wanted) })
		if answered() {
			t.Fatalf("a request crosses the route in spite of %q", wanted)
		}
	}
}
