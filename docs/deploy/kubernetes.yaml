# kubernetes.yaml - three ringbus servers with JetStream: kubectl apply -n NAMESPACE -f kubernetes.yaml (docs/containers.md).
# Clients connect to nats://ringbus:4222. A rolling update goes on only when every stream of the restarted server is current.
apiVersion: v1
kind: Secret
metadata:
  name: ringbus-cluster
stringData:
  password: "change me"   # of the routes; any text without a single quote
  monitor-password: "change me, too"   # of ringbus-monitor's user; the same kind of text
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ringbus
data:
  ringbus.conf: |
    server_name: $NAME
    listen: "0.0.0.0:4222"
    http_port: 8222              # inside the pod only
    health: "0.0.0.0:8223"       # for the probes

    jetstream {
      store_dir: "/var/lib/ringbus"
    }
    cluster {
      name: "ringbus"
      listen: "0.0.0.0:6222"
      authorization { user: route, password: $QUOTED_PASSWORD, timeout: 5 }
      routes: [
        "nats://ringbus-0.ringbus-cluster:6222"
        "nats://ringbus-1.ringbus-cluster:6222"
        "nats://ringbus-2.ringbus-cluster:6222"
      ]
    }
    # The system account, with a user that may only read metrics and the dashboard. Clients need no login until you add an account.
    accounts {
      $SYS { users: [{
        user: monitor, password: $QUOTED_MONITOR_PASSWORD
        permissions {
          publish: ["$SYS.REQ.SERVER.PING.STATSZ", "$SYS.REQ.SERVER.*.METRICS",
                    "$SYS.REQ.SERVER.*.DASHBOARD", "$SYS.REQ.SERVER.*.DASHBOARDZ"]
          subscribe: "_MONITOR.>"
        }
      }] }
    }
---
apiVersion: v1
kind: Service
metadata:
  name: ringbus
spec:
  selector: {app: ringbus}
  ports:
    - {name: clients, port: 4222}
---
apiVersion: v1
kind: Service
metadata:
  name: ringbus-cluster
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # servers find each other before they are ready
  selector: {app: ringbus}
  ports:
    - {name: cluster, port: 6222}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringbus
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ringbus}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringbus
spec:
  serviceName: ringbus-cluster
  replicas: 3
  podManagementPolicy: Parallel   # a new cluster begins when all three are there
  selector:
    matchLabels: {app: ringbus}
  template:
    metadata:
      labels: {app: ringbus}
    spec:
      terminationGracePeriodSeconds: 180   # clients move away first
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: ringbus}
      containers:
        - name: ringbus
          image: localhost/ringbus:0.6.0   # from "./dev package": import it on each node, or name your registry
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: PASSWORD
              valueFrom: {secretKeyRef: {name: ringbus-cluster, key: password}}
            - name: MONITOR_PASSWORD
              valueFrom: {secretKeyRef: {name: ringbus-cluster, key: monitor-password}}
            # The server reads a variable as configuration, so the passwords get quotes.
            - {name: QUOTED_MONITOR_PASSWORD, value: "'$(MONITOR_PASSWORD)'"}
            - {name: QUOTED_PASSWORD, value: "'$(PASSWORD)'"}
          ports:
            - {name: clients, containerPort: 4222}
            - {name: cluster, containerPort: 6222}
            - {name: health, containerPort: 8223}
          startupProbe:   # until all its streams are current: an update waits for that
            httpGet: {path: /healthz, port: health}
            periodSeconds: 2
            failureThreshold: 900
          readinessProbe:
            httpGet: {path: "/healthz?js-server-only=true", port: health}
          livenessProbe:
            httpGet: {path: "/healthz?js-server-only=true", port: health}
            periodSeconds: 10
            failureThreshold: 6
          resources:   # the memory budget follows the limit, and the cache fills it: keep the request equal
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/ringbus}
            - {name: data, mountPath: /var/lib/ringbus}
      volumes:
        - name: config
          configMap: {name: ringbus}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# Prometheus scrapes all servers here, as prometheus-cluster.yml does.
apiVersion: v1
kind: Service
metadata:
  name: ringbus-monitor
spec:
  selector: {app: ringbus-monitor}
  ports:
    - {name: metrics, port: 8225}
---
# Its pod waits for the Secret ringbus-monitor, with tls.crt, tls.key and token (docs/containers.md).
# For the dashboard: kubectl port-forward deployment/ringbus-monitor 8224
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ringbus-monitor
spec:
  replicas: 1
  selector:
    matchLabels: {app: ringbus-monitor}
  template:
    metadata:
      labels: {app: ringbus-monitor}
    spec:
      terminationGracePeriodSeconds: 1   # it has no state, and ignores the image's stop signal
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      containers:
        - name: monitor
          image: localhost/ringbus:0.6.0
          command: [ringbus-monitor, "-s=nats://ringbus:4222", -user=monitor, "-metrics=:8225", -metrics-token=/etc/ringbus-monitor/token,
                    -metrics-cert=/etc/ringbus-monitor/tls.crt, -metrics-key=/etc/ringbus-monitor/tls.key]
          env:
            - name: NATS_PASSWORD
              valueFrom: {secretKeyRef: {name: ringbus-cluster, key: monitor-password}}
          ports:
            - {name: metrics, containerPort: 8225}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: access, mountPath: /etc/ringbus-monitor, readOnly: true}
      volumes:
        - name: access
          secret: {secretName: ringbus-monitor}
