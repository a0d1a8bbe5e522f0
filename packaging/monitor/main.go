// Command ringbus-monitor logs in to the system account of a ringbus cluster, and serves the cluster's dashboard,
// each server's metrics, and Prometheus's list of targets (docs/monitoring.md).
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"
)

// version is set by packaging/monitor.sh.
var version = "unreleased"

// serve answers requests until the listener fails.
func serve(listener net.Listener, handler http.Handler) error {
	server := http.Server{Handler: handler, ReadTimeout: 10 * time.Second, WriteTimeout: 2 * time.Minute,
		IdleTimeout: 5 * time.Minute, MaxHeaderBytes: 16 << 10}
	return server.Serve(listener)
}

func run(user login, port int, remote remoteAccess) error {
	if err := errors.Join(user.check(), remote.check()); err != nil {
		return err
	}
	servers, err := join(user)
	if err != nil {
		return err
	}
	failed := make(chan error)
	if remote.address != "" {
		listener, err := remote.listen()
		if err != nil {
			return err
		}
		log.Printf("The targets for other hosts are at https://%s/targets", listener.Addr())
		go func() { failed <- serve(listener, remote.guard(metricsPages(servers))) }()
	}
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return err
	}
	log.Printf("The dashboard is at http://%s/dashboard", listener.Addr())
	go func() { failed <- serve(listener, onlyLocalHosts(withDashboard(metricsPages(servers), servers))) }()
	return <-failed
}

func main() {
	var user login
	var remote remoteAccess
	user.declareFlags()
	remote.declareFlags()
	port := flag.Int("port", 8224, "the `port` on 127.0.0.1 for the dashboard and the metrics; 0: any free one")
	printsVersion := flag.Bool("version", false, "print the version")
	flag.Parse()
	switch {
	case *printsVersion:
		fmt.Println("ringbus-monitor", version)
	case flag.NArg() > 0:
		fmt.Fprintf(os.Stderr, "ringbus-monitor: unexpected argument %q\n", flag.Arg(0))
		os.Exit(2)
	default:
		fmt.Fprintln(os.Stderr, "ringbus-monitor:", run(user, *port, remote))
		os.Exit(1)
	}
}
