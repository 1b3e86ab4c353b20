# Three replicas that replace envoyproxy/ratelimit and its Redis, configured by variables alone.
# See docs/guides/migrate-from-ratelimit.md.
#
#   openssl rand -hex 32 > cluster.secret
#   docker compose --file ratelimit.yaml up --detach --wait
#
# An Envoy in this project reaches all replicas through a STRICT_DNS cluster for `ratelimit:8081`.
name: ratelimit

x-variables: &variables
  RUNTIME_ROOT: /data
  RUNTIME_SUBDIRECTORY: ratelimit
  USE_STATSD: "false"
  # Callers need no credentials. Only the containers of this project reach the ports.
  TOLLGATE_ALLOW_FROM: 127.0.0.1,::1,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,fc00::/7
  TOLLGATE_MEMBERS: a=ratelimit-a:7600,b=ratelimit-b:7600,c=ratelimit-c:7600
  TOLLGATE_CLUSTER_SECRET_FILE: /run/secrets/cluster.secret
  TOLLGATE_DATA_DIR: /var/lib/tollgate

x-limits: &limits ../examples/envoy/limits:/data/ratelimit/config:ro
x-marks: &marks marks:/var/lib/tollgate-marks

x-replica: &replica
  image: tollgate:0.2.0
  command: [serve]
  networks: {default: {aliases: [ratelimit]}}
  secrets: [cluster.secret]
  tmpfs: ["/run/tollgate:uid=65532,gid=65532,mode=0700"]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # Must be longer than a node's graceful shutdown, which completes the requests in flight.
  stop_grace_period: 45s

services:
  ratelimit-a:
    <<: *replica
    # Only this service builds the image, because concurrent builds of one tag conflict.
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile, args: {DIST_OPTIONS: --fast}}
    environment: {<<: *variables, TOLLGATE_NODE: a}
    volumes: [*limits, "data-a:/var/lib/tollgate", *marks]
  ratelimit-b:
    <<: *replica
    environment: {<<: *variables, TOLLGATE_NODE: b}
    volumes: [*limits, "data-b:/var/lib/tollgate", *marks]
  ratelimit-c:
    <<: *replica
    environment: {<<: *variables, TOLLGATE_NODE: c}
    volumes: [*limits, "data-c:/var/lib/tollgate", *marks]

volumes:
  data-a:
  data-b:
  data-c:
  # Keeps the replicas from starting empty if the other volumes are lost.
  marks:

secrets:
  cluster.secret: {file: ./cluster.secret}
