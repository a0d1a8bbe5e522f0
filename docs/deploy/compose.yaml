# compose.yaml - three ringbus servers with JetStream on one machine: docker compose -f compose.yaml up
# The image: "./dev package", then "docker load -i build/package/ringbus-*.oci.tar". Clients connect to ports 4222, 4223 and 4224.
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
    environment: {NAME: n1}
    ports: ["127.0.0.1:4222:4222"]
    volumes: ["n1:/var/lib/ringbus"]
  n2:
    <<: *server
    environment: {NAME: n2}
    ports: ["127.0.0.1:4223:4222"]
    volumes: ["n2:/var/lib/ringbus"]
  n3:
    <<: *server
    environment: {NAME: n3}
    ports: ["127.0.0.1:4224:4222"]
    volumes: ["n3:/var/lib/ringbus"]
volumes: {n1: {}, n2: {}, n3: {}}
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
