package main

import (
	"cmp"
	"errors"
	"flag"
	"log"
	"os"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// inboxPrefix is not "_INBOX", so that the user needs no right to read the answers of the account's other users.
const inboxPrefix = "_MONITOR"

// login says where and as whom the program connects. Flags and variables have the names of the nats tool.
type login struct {
	urls, user, creds, nkey string
	cert, key, authorities  string
	tlsFirst                bool
}

func (l *login) declareFlags() {
	flag.StringVar(&l.urls, "s", "", "the `URLs` of the cluster's servers, with commas between them (or $NATS_URL)")
	flag.StringVar(&l.user, "user", "", "a `user` of the system account (or $NATS_USER); the password is $NATS_PASSWORD")
	flag.StringVar(&l.creds, "creds", "", "a `file` with the JWT and seed of such a user")
	flag.StringVar(&l.nkey, "nkey", "", "a `file` with the seed of such a user")
	flag.StringVar(&l.cert, "tlscert", "", "a `file` with the certificate to show to the servers")
	flag.StringVar(&l.key, "tlskey", "", "a `file` with its key")
	flag.StringVar(&l.authorities, "tlsca", "", "a `file` with the authorities of the servers' certificates")
	flag.BoolVar(&l.tlsFirst, "tlsfirst", false, "begin with the TLS handshake")
}

func (l *login) servers() string {
	return cmp.Or(l.urls, os.Getenv("NATS_URL"))
}

func (l *login) check() error {
	switch {
	case l.servers() == "":
		return errors.New("name a server with -s or $NATS_URL")
	case (l.cert == "") != (l.key == ""):
		return errors.New("-tlscert and -tlskey need each other")
	}
	return nil
}

// sign replaces the signer of nats.go, which lacks the context that servers demand of ML-DSA, the default of nsc.
func sign(seedPath string, nonce []byte) ([]byte, error) {
	text, err := os.ReadFile(seedPath)
	if err != nil {
		return nil, err
	}
	pair, err := nkeys.ParseDecoratedUserNKey(text)
	if err != nil {
		return nil, err
	}
	defer pair.Wipe()
	if pair.Algorithm().IsPostQuantum() {
		return pair.SignWithContext(nonce, nkeys.ContextClientAuthNonceV1)
	}
	return pair.Sign(nonce)
}

// connect fails if the first login does. Later it reconnects for ever, also while logins are refused.
func (l *login) connect() (*nats.Conn, error) {
	options := []nats.Option{
		nats.Name("ringbus-monitor"), nats.CustomInboxPrefix(inboxPrefix),
		nats.UserInfo(cmp.Or(l.user, os.Getenv("NATS_USER")), os.Getenv("NATS_PASSWORD")),
		nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(),
		nats.ReconnectBufSize(-1), // a request fails at once while there is no connection
		// Else a server whose machine has died would keep the metrics of all others away for minutes.
		nats.PingInterval(censusPeriod), nats.MaxPingsOutstanding(3),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { log.Printf("Disconnected: %v", err) }),
		nats.ReconnectHandler(func(conn *nats.Conn) { log.Printf("Connected to %s", conn.ConnectedServerName()) }),
		nats.ClosedHandler(func(conn *nats.Conn) { log.Fatalf("The server has closed the connection: %v", conn.LastError()) }),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { log.Print(err) }),
	}
	if l.creds != "" {
		options = append(options, nats.UserCredentials(l.creds))
	}
	if l.nkey != "" {
		option, err := nats.NkeyOptionFromSeed(l.nkey)
		if err != nil {
			return nil, err
		}
		options = append(options, option)
	}
	if path := cmp.Or(l.creds, l.nkey); path != "" {
		options = append(options, func(o *nats.Options) error {
			o.SignatureCB = func(nonce []byte) ([]byte, error) { return sign(path, nonce) }
			return nil
		})
	}
	if l.cert != "" {
		options = append(options, nats.ClientCert(l.cert, l.key))
	}
	if l.authorities != "" {
		options = append(options, nats.RootCAs(l.authorities))
	}
	if l.tlsFirst {
		options = append(options, nats.TLSHandshakeFirst())
	}
	return nats.Connect(l.servers(), options...)
}
