# Prometheus for a ringbus cluster on other hosts, through ringbus-monitor (docs/monitoring.md).
global:
  scrape_interval: 15s

rule_files:
  - prometheus-rules.yml

scrape_configs:
  - job_name: ringbus # one job and one ringbus-monitor per cluster
    scheme: https
    tls_config: &tls
      ca_file: ringbus-monitor-ca.pem # with -metrics-ca, add cert_file and key_file
    authorization: &token
      type: Bearer
      credentials_file: ringbus-monitor-token
    http_sd_configs: # a target for each server, with its name as "instance"
      - url: https://ringbus-monitor:8225/targets
        refresh_interval: 15s
        tls_config: *tls
        authorization: *token
