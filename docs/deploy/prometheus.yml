# Prometheus for one ringbus server, as the boards in grafana/ expect it (docs/monitoring.md).
# The monitor listens on loopback only, so this Prometheus runs on the server's machine, or in its pod.
global:
  scrape_interval: 15s

rule_files:
  - prometheus-rules.yml # an agent takes no rules: give them to the central Prometheus

scrape_configs:
  - job_name: ringbus # one job per cluster
    static_configs:
      - targets: ["127.0.0.1:8222"]
        labels:
          instance: one # the server_name; without it every server would be "127.0.0.1:8222"

# With several servers, run this on each with --agent (Prometheus 2: --enable-feature=agent), and send the samples
# to a central Prometheus that runs with --web.enable-remote-write-receiver:
# remote_write:
#   - url: https://prometheus.example.com/api/v1/write
