# compose.yaml - three ringbus servers with JetStream on one machine: docker compose -f compose.yaml up
# The image: "./dev package", then "docker load -i build/package/ringbus-*.oci.tar". Clients connect to ports 4222, 4223 and 4224.
# Prometheus is at http://127.0.0.1:9090, and reads prometheus-rules.yml from this folder. Set MONITOR_PASSWORD to a text without a single quote.
name: ringbus
x-server: &server
  image: localhost/ringbus:0.6.0
  restart: unless-stopped
  stop_grace_period: 3m   # clients move away first
  mem_limit: 1g           # else each server's memory budget is 3/4 of the machine
  configs:
    - source: ringbus
      target: /etc/ringbus/ringbus.conf
services:
  n1:
    <<: *server
    environment: {NAME: n1, QUOTED_MONITOR_PASSWORD: "'${MONITOR_PASSWORD:-change me}'"}
    ports: ["127.0.0.1:4222:4222"]
    volumes: ["n1:/var/lib/ringbus"]
  n2:
    <<: *server
    environment: {NAME: n2, QUOTED_MONITOR_PASSWORD: "'${MONITOR_PASSWORD:-change me}'"}
    ports: ["127.0.0.1:4223:4222"]
    volumes: ["n2:/var/lib/ringbus"]
  n3:
    <<: *server
    environment: {NAME: n3, QUOTED_MONITOR_PASSWORD: "'${MONITOR_PASSWORD:-change me}'"}
    ports: ["127.0.0.1:4224:4222"]
    volumes: ["n3:/var/lib/ringbus"]
  prometheus:
    image: prom/prometheus
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["prometheus:/prometheus", "./prometheus-rules.yml:/etc/prometheus/prometheus-rules.yml:ro"]
    configs:
      - source: prometheus
        target: /etc/prometheus/prometheus.yml
  monitor:
    image: localhost/ringbus:0.6.0
    restart: unless-stopped
    stop_signal: SIGTERM
    depends_on: [n1, n2, n3]
    network_mode: service:prometheus   # they share a loopback, so the scrapes need no certificate
    entrypoint: [ringbus-monitor, "-s=nats://n1:4222,nats://n2:4222,nats://n3:4222", -user=monitor]
    environment: {NATS_PASSWORD: "${MONITOR_PASSWORD:-change me}"}
volumes: {n1: {}, n2: {}, n3: {}, prometheus: {}}
configs:
  ringbus:
    content: |
      server_name: $$NAME
      listen: "0.0.0.0:4222"
      http_port: 8222
      jetstream { store_dir: "/var/lib/ringbus" }
      cluster {
        name: "ringbus"
        listen: "0.0.0.0:6222"
        no_advertise: true   # clients reach the published ports only
        routes: [ "nats://n1:6222", "nats://n2:6222", "nats://n3:6222" ]
      }
      # The system account, with a user that may only read metrics and the dashboard. Clients need no login until you add an account.
      accounts {
        $$SYS { users: [{
          user: monitor, password: $$QUOTED_MONITOR_PASSWORD
          permissions {
            publish: ["$$SYS.REQ.SERVER.PING.STATSZ", "$$SYS.REQ.SERVER.*.METRICS",
                      "$$SYS.REQ.SERVER.*.DASHBOARD", "$$SYS.REQ.SERVER.*.DASHBOARDZ"]
            subscribe: "_MONITOR.>"
          }
        }] }
      }
  prometheus:
    content: |
      global:
        scrape_interval: 15s
      rule_files: [prometheus-rules.yml]
      scrape_configs:
        - job_name: ringbus
          http_sd_configs:
            - {url: "http://127.0.0.1:8224/targets", refresh_interval: 15s}
