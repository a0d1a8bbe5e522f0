package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// The page waits as long for a server as it does on a server's own monitor.
const (
	partTimeout      = 3 * time.Second
	partTimeoutHurry = 500 * time.Millisecond
)

// part is one server's item in /dashboardz?cluster=1.
type part struct {
	Name    string    `json:"name"`
	Answer  *envelope `json:"answer,omitzero"`
	Problem string    `json:"problem,omitzero"`
	Advice  string    `json:"advice,omitzero"`
}

func withDashboard(pages *http.ServeMux, c *cluster) *http.ServeMux {
	pages.Handle("GET /{$}", http.RedirectHandler("dashboard", http.StatusFound))
	pages.HandleFunc("GET /dashboard", c.serveDashboard)
	pages.HandleFunc("GET /dashboard/{$}", c.serveDashboard)
	pages.HandleFunc("GET /dashboardz", c.serveDashboardData)
	return pages
}

// present returns the servers of the last censuses, beginning with the one that leads the page: the connected one if it can.
func (c *cluster) present() (servers []server, err error) {
	servers = slices.DeleteFunc(c.list(), func(s server) bool { return time.Since(s.seen) > 6*censusPeriod })
	connected := c.conn.ConnectedServerId()
	first := slices.IndexFunc(servers, func(s server) bool { return s.hasMetrics() && s.ID == connected })
	if first < 0 {
		first = slices.IndexFunc(servers, server.hasMetrics)
	}
	if first < 0 {
		return nil, errors.New("no server of ringbus 0.6.0 or later answers")
	}
	return slices.Concat(servers[first:first+1], servers[:first], servers[first+1:]), nil
}

// serveDashboard gets the page from a server, so that it fits the data.
func (c *cluster) serveDashboard(w http.ResponseWriter, r *http.Request) {
	var page []byte
	servers, err := c.present()
	if err == nil {
		page, err = c.askText(r.Context(), servers[0], "DASHBOARD")
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	send(w, "text/html; charset=utf-8", page)
}

// askPart passes the browser's query on. The first server also answers what only one of them has to.
// The part is empty for a server that has stopped, which the findings of the others name.
func (c *cluster) askPart(ctx context.Context, to server, query string, first bool) part {
	body, _ := json.Marshal(map[string]any{"query": query, "first": first}) // these types cannot fail
	answer := new(envelope)
	text, err := c.ask(ctx, to, "DASHBOARDZ", body)
	if err == nil {
		err = json.Unmarshal(text, answer)
	}
	switch {
	case err == nil:
		return part{Name: to.Name, Answer: answer}
	case !errors.Is(err, nats.ErrNoResponders):
		return part{Name: to.Name, Problem: "gives no answer (" + err.Error() + ")", Advice: "Check whether it is paused or overloaded, and its link."}
	case !to.hasMetrics():
		return part{Name: to.Name, Problem: "does not listen for the dashboard's request", Advice: "It is a nats-server or an earlier release. Use its own monitor."}
	}
	return part{}
}

func isSet(r *http.Request, option string) bool {
	set, _ := strconv.ParseBool(r.URL.Query().Get(option)) // the server refuses other values
	return set
}

func (c *cluster) askParts(r *http.Request, servers []server) []part {
	timeout := partTimeout
	if isSet(r, "hurry") {
		timeout = partTimeoutHurry
	}
	others, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	parts := make([]part, len(servers))
	var asked sync.WaitGroup
	for i := 1; i < len(servers); i++ {
		asked.Go(func() { parts[i] = c.askPart(others, servers[i], r.URL.RawQuery, false) })
	}
	parts[0] = c.askPart(r.Context(), servers[0], r.URL.RawQuery, true)
	asked.Wait()
	return parts
}

func (c *cluster) serveDashboardData(w http.ResponseWriter, r *http.Request) {
	servers, err := c.present()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	if !isSet(r, "cluster") {
		servers = servers[:1]
	}
	parts := c.askParts(r, servers)
	switch first := parts[0].Answer; {
	case first == nil:
		http.Error(w, "the server "+strconv.Quote(servers[0].Name)+" does not answer", http.StatusServiceUnavailable)
	case first.Error != nil && first.Error.Code == http.StatusBadRequest:
		http.Error(w, first.Error.Description, http.StatusBadRequest)
	case first.Error != nil:
		http.Error(w, first.Error.Description, http.StatusServiceUnavailable)
	case isSet(r, "cluster"):
		sendJSON(w, map[string][]part{"servers": slices.DeleteFunc(parts, func(p part) bool { return p == part{} })})
	default:
		sendJSON(w, first.Data)
	}
}
