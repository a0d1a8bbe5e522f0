# Prometheus for one ringbus server, as the boards in grafana/ expect it (docs/monitoring.md).
# The monitor listens on loopback only, so this Prometheus runs on the server's machine, or in its pod.
# For a cluster, or from another host, use prometheus-cluster.yml.
global:
  scrape_interval: 15s

rule_files:
  - prometheus-rules.yml

scrape_configs:
  - job_name: ringbus # one job per cluster
    static_configs:
      - targets: ["127.0.0.1:8222"]
        labels:
          instance: one # the server_name; without it every server would be "127.0.0.1:8222"
