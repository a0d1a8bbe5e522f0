// main.go - three servers inside one Go program, with mutual TLS between them and logins decided in Go: go run .
//
// The clients here speak the protocol by hand, so that the example needs no module. With nats.go it is nats.Connect(server.ClientURL()).
package main

import (
	"bufio"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log"
	"math/big"
	"net"
	"strings"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// selfSigned makes a certificate for loopback that is its own authority.
func selfSigned() Certificate {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	key = must(key, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	template.Subject.CommonName = "example"
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return Certificate{cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}), cert}
}

// connect logs in as "app" and subscribes to "greet". The channel gets each line that the server sends.
func connect(server *Server, authority []byte, password string) (net.Conn, <-chan string) {
	plain := must(net.Dial("tcp", strings.TrimPrefix(server.ClientURL(), "tls://")))
	must(bufio.NewReader(plain).ReadString('\n')) // INFO
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	config.RootCAs.AppendCertsFromPEM(authority)
	conn, lines := tls.Client(plain, config), make(chan string, 1024)
	must(fmt.Fprintf(conn, "CONNECT {\"verbose\":false,\"echo\":false,\"protocol\":1,\"user\":\"app\",\"pass\":%q}\r\nSUB greet 1\r\nPING\r\n", password))
	go func() {
		for scanner := bufio.NewScanner(conn); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	return conn, lines
}

// greet publishes until a message arrives: routes and subscriptions take a moment.
func greet(publisher net.Conn, lines <-chan string) {
	for limit := time.After(time.Minute); ; {
		select {
		case line := <-lines:
			if line == "hello" {
				return
			}
		case <-time.After(50 * time.Millisecond):
			must(fmt.Fprint(publisher, "PUB greet 5\r\nhello\r\n"))
		case <-limit:
			log.Fatal("no message has arrived")
		}
	}
}

func main() {
	certificate := selfSigned()
	var servers []*Server
	var routes []string
	for _, name := range []string{"n1", "n2", "n3"} {
		server := must(Start(Config{Name: name, Cluster: "example", Routes: routes, TLS: certificate,
			Authenticate: func(user, password string) bool { return user == "app" && password == "secret" }}))
		defer server.Stop()
		fmt.Println(name, "serves", server.ClientURL())
		servers = append(servers, server)
		routes = append(routes, fmt.Sprintf("tls://127.0.0.1:%d", server.ClusterPort()))
	}
	if _, lines := connect(servers[0], certificate.Authority, "wrong"); strings.Contains(<-lines, "Authorization Violation") {
		fmt.Println("a wrong password is refused")
	}
	publisher, _ := connect(servers[0], certificate.Authority, "secret")
	for i, server := range servers[1:] {
		_, lines := connect(server, certificate.Authority, "secret")
		greet(publisher, lines)
		fmt.Printf("n%d got hello from n1\n", i+2)
	}
}
