# helm-values.yaml - runs the ringbus image with the official NATS chart (docs/containers.md):
#   helm install nats nats/nats -f helm-values.yaml
config:
  cluster:
    enabled: true
  jetstream:
    enabled: true
  merge:
    health: "0.0.0.0:8223"   # for the probes: the monitor listens on loopback, where the chart's exporter finds it
container:
  image:
    repository: localhost/ringbus   # from "./dev package": import it on each node, or name your registry
    tag: 0.4.0
  merge:
    startupProbe: {httpGet: {port: 8223}}
    readinessProbe: {httpGet: {port: 8223}}
    livenessProbe: {httpGet: {port: 8223}}
podTemplate:
  merge:
    spec:
      # The image's user writes to the volumes; the chart's reloader needs the same user to signal the server.
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
