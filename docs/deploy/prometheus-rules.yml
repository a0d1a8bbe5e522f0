# Alerts for the findings of ringbus (docs/monitoring.md). Any server's dashboard has the cause, and says what to do.
# The label severity comes from the metric. Servers that report the same fault make one alert.
groups:
  - name: ringbus
    rules:
      - alert: RingbusDown
        expr: up{job=~"ringbus.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "the monitor of {{ $labels.instance }} does not answer"}
      - alert: RingbusGone # its target has gone, as after a restart of ringbus-monitor, so "up" ends without a 0
        expr: group by (job, instance) (last_over_time(up{job=~"ringbus.*"}[1d])) unless on (job, instance) up{job=~"ringbus.*"}
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} sends no samples"}
      - alert: RingbusUnmonitored
        expr: absent_over_time(up{job=~"ringbus.*"}[23h]) # begins before RingbusGone ends
        for: 10m
        labels: {severity: critical}
        annotations: {summary: "no server sends samples"}
      - alert: RingbusMetricsOmitted
        expr: ringbus_metrics_omitted == 1
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has too many {{ $labels.part }} to give the figures of each"}
      - alert: RingbusStorageFailed
        expr: max by (job, severity, instance, about) (ringbus_finding{kind="storage_failed"})
        annotations: {summary: "the store of {{ $labels.instance }} has failed, is full, or lacks a home"}
      - alert: RingbusResourceExhausted
        expr: max by (job, severity, instance, about) (ringbus_finding{kind="resource_exhausted"})
        annotations: {summary: "{{ $labels.instance }} is out of {{ $labels.about }}, and refuses work"}
      - alert: RingbusServerTooOld
        expr: max by (job, severity, about) (ringbus_finding{kind="server_too_old"})
        for: 1m
        annotations: {summary: "{{ $labels.about }} runs a release that is too old for its cluster"}
      - alert: RingbusMetaLeaderless
        expr: max by (job, severity, instance) (ringbus_finding{kind="meta_leaderless"})
        for: 1m
        annotations: {summary: "{{ $labels.instance }} has no meta leader"}
      - alert: RingbusServerOffline
        expr: max by (job, severity, about) (ringbus_finding{kind="server_offline"})
        for: 2m
        annotations: {summary: "server {{ $labels.about }} is down"}
      - alert: RingbusStreamOffline
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="stream_offline"})
        for: 1m
        annotations: {summary: "stream {{ $labels.stream_name }} of {{ $labels.account }} is offline"}
      - alert: RingbusStreamLeaderless
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="stream_leaderless"})
        for: 1m
        annotations: {summary: "stream {{ $labels.stream_name }} of {{ $labels.account }} has no leader"}
      - alert: RingbusStreamDamaged
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="stream_damaged"})
        annotations: {summary: "stream {{ $labels.stream_name }} of {{ $labels.account }} lacks files"}
      - alert: RingbusStreamFull
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="stream_full"})
        for: 2m
        annotations: {summary: "stream {{ $labels.stream_name }} of {{ $labels.account }} is full, and refuses messages"}
      - alert: RingbusBucketFailing
        expr: max by (job, instance, severity) (ringbus_finding{kind="bucket_failing"})
        for: 2m
        annotations: {summary: "{{ $labels.instance }} cannot use its object storage"}
      - alert: RingbusObjectsUnreadable
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="objects_unreadable"})
        annotations: {summary: "stream {{ $labels.stream_name }} of {{ $labels.account }} cannot read old messages"}
      - alert: RingbusStoreCopied
        expr: max by (job, instance, severity) (ringbus_finding{kind="store_copied"})
        annotations: {summary: "a copy of the store of {{ $labels.instance }} uses the same bucket and prefix"}
      - alert: RingbusOriginDead
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="origin_dead"})
        for: 2m
        annotations: {summary: "stream {{ $labels.stream_name }} of {{ $labels.account }} gets nothing from an origin"}
      - alert: RingbusCertificateExpired
        expr: max by (job, severity, instance, about) (ringbus_finding{kind="certificate_expired"})
        annotations: {summary: "the certificate of {{ $labels.instance }} for {{ $labels.about }} has expired"}
      - alert: RingbusRouteMissing
        expr: max by (job, severity, instance) (ringbus_finding{kind="route_missing"})
        for: 5m
        annotations: {summary: "{{ $labels.instance }} lacks a route"}
      - alert: RingbusGatewayMissing
        expr: max by (job, severity, instance, about) (ringbus_finding{kind="gateway_missing"})
        for: 2m
        annotations: {summary: "{{ $labels.instance }} has no gateway to {{ $labels.about }}"}
      - alert: RingbusRemoteMissing
        expr: max by (job, severity, instance, about) (ringbus_finding{kind="remote_missing"})
        for: 2m
        annotations: {summary: "{{ $labels.about }} of {{ $labels.instance }} has no leaf node connection"}
      - alert: RingbusNotAccepting
        expr: max by (job, severity, instance) (ringbus_finding{kind="not_accepting"})
        for: 15m
        annotations: {summary: "{{ $labels.instance }} takes no new clients"}
      - alert: RingbusDiskLow
        expr: max by (job, severity, instance) (ringbus_finding{kind="disk_low"})
        for: 5m
        annotations: {summary: "less than a tenth of the disk of {{ $labels.instance }} is free"}
      - alert: RingbusDiskOverbooked
        expr: max by (job, severity, instance) (ringbus_finding{kind="disk_overbooked"})
        for: 15m
        annotations: {summary: "the disk of {{ $labels.instance }} will be full before its streams reach max_bytes"}
      - alert: RingbusLimitNear
        expr: max by (job, severity, instance, account, about) (ringbus_finding{kind="limit_near"})
        for: 5m
        annotations: {summary: "{{ $labels.instance }} has used nine tenths of {{ $labels.about }} {{ $labels.account }}"}
      - alert: RingbusCertificateExpiring
        expr: max by (job, severity, instance, about) (ringbus_finding{kind="certificate_expiring"})
        for: 1h
        annotations: {summary: "the certificate of {{ $labels.instance }} for {{ $labels.about }} expires within 21 days"}
      - alert: RingbusReplicaLagging
        expr: max by (job, severity, account, stream_name, about) (ringbus_finding{kind="replica_lagging"})
        for: 5m
        annotations: {summary: "the replica of stream {{ $labels.stream_name }} of {{ $labels.account }} on {{ $labels.about }} is behind"}
      - alert: RingbusConsumerRedelivering
        expr: max by (job, severity, account, stream_name, consumer_name) (ringbus_finding{kind="consumer_redelivering"})
        for: 10m
        annotations: {summary: "consumer {{ $labels.consumer_name }} of stream {{ $labels.stream_name }} of {{ $labels.account }} delivers messages again and again"}
      - alert: RingbusConsumerStuck
        expr: max by (job, severity, account, stream_name, consumer_name) (ringbus_finding{kind="consumer_stuck"})
        for: 5m
        annotations: {summary: "consumer {{ $labels.consumer_name }} of stream {{ $labels.stream_name }} of {{ $labels.account }} stands still"}
      - alert: RingbusConsumerFallingBehind
        expr: max by (job, severity, account, stream_name, consumer_name) (ringbus_finding{kind="consumer_falling_behind"})
        for: 10m
        annotations: {summary: "consumer {{ $labels.consumer_name }} of stream {{ $labels.stream_name }} of {{ $labels.account }} falls ever further behind"}
      - alert: RingbusVersionHeldBack
        expr: max by (job, severity, about) (ringbus_finding{kind="version_held_back"})
        for: 1h
        annotations: {summary: "{{ $labels.about }} holds the version of its cluster back"}
      - alert: RingbusFewReplicas
        expr: max by (job, severity, instance) (ringbus_finding{kind="few_replicas"})
        for: 1h
        annotations: {summary: "{{ $labels.instance }} has less than half of its share of replicas"}
      - alert: RingbusObjectsHeldUp
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="objects_held_up"})
        for: 5m
        annotations: {summary: "stream {{ $labels.stream_name }} of {{ $labels.account }} cannot upload, recall or delete objects"}
      - alert: RingbusBackupIncomplete
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="backup_incomplete"})
        annotations: {summary: "the last backup of stream {{ $labels.stream_name }} of {{ $labels.account }} left out damaged messages"}
      - alert: RingbusBackupOverdue
        expr: max by (job, severity, account, stream_name) (ringbus_finding{kind="backup_overdue"})
        annotations: {summary: "the bucket lacks recent changes of stream {{ $labels.stream_name }} of {{ $labels.account }}"}
      - alert: RingbusJobsGivenUp
        expr: max by (job, severity, account, stream_name, consumer_name) (ringbus_finding{kind="jobs_given_up"})
        annotations: {summary: "jobs of work queue {{ $labels.stream_name }} of {{ $labels.account }} have used up max_deliver"}
      - alert: RingbusAccountThrottled
        expr: max by (job, severity, account) (ringbus_finding{kind="account_throttled"})
        for: 5m
        annotations: {summary: "a publish rate holds {{ $labels.account }} back"}
      - alert: RingbusConnectionsRefused
        expr: max by (job, severity, instance, account, about) (ringbus_finding{kind="connections_refused"})
        for: 1m
        annotations: {summary: "{{ $labels.instance }} refuses connections at {{ $labels.about }} {{ $labels.account }}"}
      - alert: RingbusMessagesGivenUp
        expr: max by (job, severity, account, stream_name, consumer_name) (ringbus_finding{kind="messages_given_up"})
        for: 10m
        annotations: {summary: "messages of consumer {{ $labels.consumer_name }} of stream {{ $labels.stream_name }} of {{ $labels.account }} keep reaching max_deliver"}
