# For "promtool test rules": samples that end, because the agent has gone with its server's machine.
rule_files: [../../../docs/deploy/prometheus-rules.yml]
tests:
  - name: one server goes and returns, and another cluster goes as a whole
    interval: 1m
    input_series:
      - {series: 'up{job="ringbus",instance="stays"}', values: 1x60}
      - {series: 'up{job="ringbus",instance="returns"}', values: 1x5 _x30 1x25}
      - {series: 'up{job="ringbus",instance="moves",node="a"}', values: 1x5 stale}
      - {series: 'up{job="ringbus",instance="moves",node="b"}', values: _x7 1x53}
      - {series: 'up{job="ringbus-west",instance="stays"}', values: 1x5}
      - {series: 'up{job="other",instance="x"}', values: 1x5}
    promql_expr_test:
      - expr: count by (job, instance) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 14m
        exp_samples:
          - {labels: '{job="ringbus",instance="returns"}', value: 1}
          - {labels: '{job="ringbus-west",instance="stays"}', value: 1}
      - expr: ALERTS{job="ringbus"}
        eval_time: 40m
  - name: the only server stays away for more than a day
    interval: 1m
    input_series:
      - {series: 'up{job="ringbus",instance="one"}', values: 1x5}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: [{labels: '{alertname="RingbusGone"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: [{labels: '{alertname="RingbusUnmonitored"}', value: 1}]
