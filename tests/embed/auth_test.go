package embedding

import (
	"context"
	"errors"
	"io/fs"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"ringbus"
)

var everybody = granting(&ringbus.Grant{})

func granting(grant *ringbus.Grant) ringbus.AuthenticatorFunc {
	return func(context.Context, *ringbus.Login) (*ringbus.Grant, error) { return grant, nil }
}

// recording lets everybody in.
func recording(logins chan<- *ringbus.Login) ringbus.AuthenticatorFunc {
	return func(_ context.Context, login *ringbus.Login) (*ringbus.Grant, error) {
		logins <- login
		return &ringbus.Grant{}, nil
	}
}

func TestLoginShowsOptionsNonceAndAddress(t *testing.T) {
	logins := make(chan *ringbus.Login, 1)
	server := start(t, ringbus.Config{Authenticator: recording(logins)})
	nc := connect(t, server, nats.UserInfo("ann", "secret"), nats.Name("billing"))
	login, wanted := <-logins, ringbus.ClientOptions{Username: "ann", Password: "secret", Name: "billing", Lang: "go", Version: nats.Version}
	if login.Options != wanted || login.Type != ringbus.Standard || login.RemoteAddr.String() != nc.LocalAddr() || login.ID != must(nc.GetClientID()) {
		t.Fatalf("the login is %+v", login)
	}
	key, other := must(nkeys.CreateUser(nkeys.AlgEd25519)), must(nkeys.CreateUser(nkeys.AlgEd25519))
	for _, signer := range []nkeys.KeyPair{key, other} {
		var nonce string
		connect(t, server, nats.InProcessServer(server), nats.Nkey(must(key.PublicKey()), func(given []byte) ([]byte, error) {
			nonce = string(given)
			return signer.Sign(given)
		}))
		login = <-logins
		if string(login.Nonce) != nonce || login.NkeyVerified != (signer == key) || login.Type != ringbus.InProcess || login.RemoteAddr.IsValid() {
			t.Fatalf("the login is %+v", login)
		}
	}
}

// With one shard, a call on the server's own thread would never get its answer.
func TestAuthenticatorLooksIntoABucket(t *testing.T) {
	var users atomic.Value
	server := start(t, ringbus.Config{Shards: 1, JetStream: true, ConfigText: "authorization { timeout: 120 }",
		Authenticator: ringbus.AuthenticatorFunc(func(ctx context.Context, login *ringbus.Login) (*ringbus.Grant, error) {
			if login.Type == ringbus.InProcess {
				return &ringbus.Grant{}, nil
			}
			entry, err := users.Load().(jetstream.KeyValue).Get(ctx, login.Options.Username)
			if err != nil || string(entry.Value()) != login.Options.Password {
				return nil, err
			}
			return &ringbus.Grant{User: entry.Key()}, nil
		})})
	kv := bucket(t, connect(t, server, nats.InProcessServer(server)), 1)
	must(kv.PutString(patient(t), "ann", "secret"))
	users.Store(kv)
	var logins sync.WaitGroup
	for i := range 90 {
		logins.Go(func() {
			nc, err := dial(server, nats.UserInfo([]string{"ann", "ann", "bob"}[i%3], []string{"secret", "wrong", "secret"}[i%3]))
			nc.Close()
			if i%3 == 0 && err != nil || i%3 != 0 && !errors.Is(err, nats.ErrAuthorization) {
				t.Errorf("login %d: %v", i, err)
			}
		})
	}
	logins.Wait()
}

func TestWhatRefusesALogin(t *testing.T) {
	type answer = func() (*ringbus.Grant, error)
	grant := func(grant ringbus.Grant) answer { return func() (*ringbus.Grant, error) { return &grant, nil } }
	deny := func(subject string) *ringbus.Permissions {
		return &ringbus.Permissions{Publish: ringbus.SubjectPermission{Deny: []string{subject}}}
	}
	answers := map[string]answer{
		"not on the list":              func() (*ringbus.Grant, error) { return &ringbus.Grant{}, errors.New("not on the list") },
		"gave no grant":                func() (*ringbus.Grant, error) { return nil, nil },
		"panicked: on purpose":         func() (*ringbus.Grant, error) { panic("on purpose") },
		"nil pointer":                  func() (*ringbus.Grant, error) { return nil, (*fs.PathError)(nil) },
		"gave no answer":               func() (*ringbus.Grant, error) { runtime.Goexit(); return nil, nil },
		"NOWHERE is not configured":    grant(ringbus.Grant{Account: "NOWHERE"}),
		"Grant.Account contains a NUL": grant(ringbus.Grant{Account: "$G\x00other"}),
		"control characters":           grant(ringbus.Grant{User: "a\nb"}),
		"invalid subject":              grant(ringbus.Grant{Permissions: deny("a..b")}),
		"Publish.Deny contains a NUL":  grant(ringbus.Grant{Permissions: deny("a\x00b")}),
		"Lifetime is over":             grant(ringbus.Grant{Lifetime: -1}),
		"MaxPublishRate is negative":   grant(ringbus.Grant{MaxPublishRate: -1}),
		"BytesRate is negative":        grant(ringbus.Grant{MaxPublishBytesRate: -1}),
		"":                             grant(ringbus.Grant{}),
	}
	var lines log
	server := start(t, ringbus.Config{Logger: lines.logger(),
		Authenticator: ringbus.AuthenticatorFunc(func(_ context.Context, login *ringbus.Login) (*ringbus.Grant, error) {
			return answers[login.Options.Token]()
		})})
	for reason := range answers {
		if reason != "" {
			if _, err := dial(server, nats.Token(reason)); !errors.Is(err, nats.ErrAuthorization) {
				t.Fatalf("%s: the client gets %v", reason, err)
			}
			lines.await(t, reason)
		}
	}
	connect(t, server)
}

func TestGrantGivesAccountPermissionsAndLifetime(t *testing.T) {
	grant := &ringbus.Grant{User: "ann", Account: "SHOP", Permissions: &ringbus.Permissions{
		Publish:   ringbus.SubjectPermission{Allow: []string{"orders.>", "$SYS.REQ.USER.INFO"}, Deny: []string{"orders.secret"}},
		Subscribe: ringbus.SubjectPermission{Allow: []string{"_INBOX.>", "orders.>"}},
	}}
	config := ringbus.Config{ConfigText: "accounts { SHOP {} }", Authenticator: granting(grant)}
	server := start(t, config)
	nc := connect(t, server)
	if info := string(must(nc.Request("$SYS.REQ.USER.INFO", nil, limit)).Data); !strings.Contains(info, `"user":"ann","account":"SHOP"`) {
		t.Fatalf("the client is %s", info)
	}
	sub := must(nc.SubscribeSync("orders.>"))
	check(t, nc.Publish("orders.secret", nil))
	check(t, nc.Publish("orders.new", nil))
	if subject := must(sub.NextMsg(limit)).Subject; subject != "orders.new" {
		t.Fatalf("%s was permitted", subject)
	}
	must(nc.SubscribeSync("other"))
	check(t, nc.Flush())
	expectError(t, nc.LastError(), `Subscription to "other"`)

	config.Authenticator = granting(&ringbus.Grant{Permissions: &ringbus.Permissions{Publish: ringbus.SubjectPermission{Allow: []string{}}}})
	check(t, server.Reload(local(config)))
	nc = connect(t, server)
	check(t, nc.Publish("orders.new", nil))
	check(t, nc.Flush())
	expectError(t, nc.LastError(), `Publish to "orders.new"`)

	config.Authenticator = granting(&ringbus.Grant{Lifetime: time.Millisecond})
	check(t, server.Reload(local(config)))
	until(t, "the login has expired", connect(t, server).IsClosed)
}

func TestGrantsOfOneUserShareARateLimit(t *testing.T) {
	for _, grant := range []*ringbus.Grant{{User: "ann", MaxPublishRate: 100}, {User: "ann", MaxPublishBytesRate: 1000}} {
		server := start(t, ringbus.Config{Authenticator: granting(grant)})
		began := time.Now()
		for _, nc := range []*nats.Conn{connect(t, server), connect(t, server)} {
			for i := 0; i < 75; i++ {
				check(t, nc.Publish("x", []byte("0123456789")))
			}
			check(t, nc.FlushTimeout(limit))
		}
		if took := time.Since(began); took < 480*time.Millisecond {
			t.Fatalf("%+v: one and a half seconds' worth passes in %v", grant, took)
		}
	}
}

func TestContextEndsWithTheWait(t *testing.T) {
	began, ended := make(chan struct{}, 1), make(chan error)
	waiting := ringbus.AuthenticatorFunc(func(ctx context.Context, _ *ringbus.Login) (*ringbus.Grant, error) {
		began <- struct{}{}
		<-ctx.Done()
		ended <- ctx.Err()
		return &ringbus.Grant{}, nil
	})
	if _, err := dial(start(t, ringbus.Config{ConfigText: "authorization { timeout: 1 }", Authenticator: waiting})); err == nil {
		t.Fatal("a client was let in without an answer")
	}
	<-began
	expectError(t, <-ended, "deadline exceeded")
	server := start(t, ringbus.Config{ConfigText: "authorization { timeout: 120 }", Authenticator: waiting})
	go func() { _, _ = dial(server) }()
	<-began
	server.Shutdown() // the answer comes after the server's end
	expectError(t, <-ended, "canceled")
}
