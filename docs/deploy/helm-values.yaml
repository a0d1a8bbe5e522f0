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
    tag: 0.6.0
  resources:   # the memory budget follows the limit, and the cache fills it: keep the request equal
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}
  merge:   # the health listener has no TLS, whatever the monitor has
    startupProbe: {httpGet: {port: 8223, scheme: HTTP, path: "/healthz"}, failureThreshold: 90}
    readinessProbe: {httpGet: {port: 8223, scheme: HTTP, path: "/healthz?js-server-only=true"}}
    livenessProbe: {httpGet: {port: 8223, scheme: HTTP, path: "/healthz?js-enabled-only=true"}}
podTemplate:
  merge:
    spec:
      # The image's user writes to the volumes; the chart's reloader needs the same user to signal the server.
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
