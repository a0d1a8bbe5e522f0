// An auth callout service that knows one user (docs/auth-callout.md).
//
//	callout URL ISSUER_SEED_FILE
package main

import (
	"crypto/subtle"
	"log"
	"os"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// decide returns the user that a client becomes, or nil. Ask your own directory here.
func decide(request *jwt.AuthorizationRequestClaims) *jwt.UserClaims {
	offer := request.ConnectOptions
	if offer.Username != "joe" || subtle.ConstantTimeCompare([]byte(offer.Password), []byte("sesame")) != 1 {
		return nil
	}
	user := jwt.NewUserClaims(request.UserNkey)
	user.Name, user.Audience = offer.Username, "APP"
	user.Pub.Allow.Add("joe.>")
	return user
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: callout URL ISSUER_SEED_FILE")
	}
	issuer := must(nkeys.ParseDecoratedNKey(must(os.ReadFile(os.Args[2]))))
	nc := must(nats.Connect(os.Args[1], nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1)))
	must(nc.QueueSubscribe("$SYS.REQ.USER.AUTH", "auth", func(msg *nats.Msg) {
		request, err := jwt.DecodeAuthorizationRequestClaims(string(msg.Data))
		if err != nil {
			log.Print(err)
			return
		}
		answer := jwt.NewAuthorizationResponseClaims(request.UserNkey)
		answer.Audience = request.Server.ID
		if user := decide(request); user != nil {
			answer.Jwt = must(user.Encode(issuer))
		} else {
			answer.Error = "unknown user or wrong password"
		}
		if err := msg.Respond([]byte(must(answer.Encode(issuer)))); err != nil {
			log.Print(err)
		}
	}))
	select {}
}
