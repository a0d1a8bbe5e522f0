package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
)

// targetGroup is an item of Prometheus's HTTP service discovery.
type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// metricsPages are the pages that other hosts may get, too.
func metricsPages(c *cluster) *http.ServeMux {
	pages := http.NewServeMux()
	pages.HandleFunc("GET /targets", c.serveTargets)
	pages.HandleFunc("GET /metrics", c.serveMetrics)
	return pages
}

// send and sendJSON ignore errors of the connection: the client has gone.
func send(w http.ResponseWriter, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(body)
}

func sendJSON(w http.ResponseWriter, value any) {
	body, err := json.Marshal(value)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	send(w, "application/json", body)
}

func (c *cluster) withMetrics() []server {
	return slices.DeleteFunc(c.list(), func(s server) bool { return !s.hasMetrics() })
}

// serveTargets names this program as Prometheus has called it, once for each server.
func (c *cluster) serveTargets(w http.ResponseWriter, r *http.Request) {
	groups := []targetGroup{}
	for _, s := range c.withMetrics() {
		groups = append(groups, targetGroup{[]string{r.Host}, map[string]string{"instance": s.Name, "__param_server": s.Name}})
	}
	sendJSON(w, groups)
}

func (c *cluster) serveMetrics(w http.ResponseWriter, r *http.Request) {
	var names []string
	for _, s := range c.withMetrics() {
		if s.Name != r.URL.Query().Get("server") {
			names = append(names, s.Name)
			continue
		}
		if text, err := c.askText(r.Context(), s, "METRICS"); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		} else {
			send(w, "text/plain; version=0.0.4; charset=utf-8", text)
		}
		return
	}
	http.Error(w, fmt.Sprintf("Ask for /metrics?server=NAME with one of %q. /targets lists them for Prometheus.", names), http.StatusNotFound)
}
