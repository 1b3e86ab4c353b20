# A three-node cluster, an Envoy that calls it, and an API behind Envoy. See README.md.
name: tollgate

x-node: &node
  image: tollgate:0.2.0
  command: [serve, --config, /etc/tollgate/cluster.yaml]
  secrets: [cluster.secret]
  tmpfs: ["/run/tollgate:uid=65532,gid=65532,mode=0700"]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # Must be longer than a node's graceful shutdown, which completes the requests in flight.
  stop_grace_period: 45s

services:
  tollgate-a:
    <<: *node
    # Only this service builds the image, because concurrent builds of one tag conflict.
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile, args: {DIST_OPTIONS: --fast}}
    environment: {TOLLGATE_NODE: a}
    volumes:
      - ./cluster.yaml:/etc/tollgate/cluster.yaml:ro
      - data-a:/var/lib/tollgate
      - marks:/var/lib/tollgate-marks
  tollgate-b:
    <<: *node
    environment: {TOLLGATE_NODE: b}
    volumes:
      - ./cluster.yaml:/etc/tollgate/cluster.yaml:ro
      - data-b:/var/lib/tollgate
      - marks:/var/lib/tollgate-marks
  tollgate-c:
    <<: *node
    environment: {TOLLGATE_NODE: c}
    volumes:
      - ./cluster.yaml:/etc/tollgate/cluster.yaml:ro
      - data-c:/var/lib/tollgate
      - marks:/var/lib/tollgate-marks

  envoy:
    image: docker.io/envoyproxy/envoy:v1.40.2
    command: [envoy, --config-path, /etc/envoy/envoy.yaml]
    volumes: ["./envoy.yaml:/etc/envoy/envoy.yaml:ro"]
    ports: ["127.0.0.1:10000:10000"]
    # The image's health check passes once a node is ready to make decisions.
    depends_on:
      tollgate-a: {condition: service_healthy}
      tollgate-b: {condition: service_healthy}
      tollgate-c: {condition: service_healthy}
      api: {condition: service_started}
    # Makes `up --wait` wait until Envoy reaches the API and has a healthy node. A request without
    # x-user counts against no limit. Envoy's image has bash, but neither curl nor wget.
    healthcheck:
      test:
        - CMD
        - bash
        - -c
        - |
          get() {
            exec 3<>"/dev/tcp/127.0.0.1/$$1" &&
              printf 'GET %s HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n' "$$2" >&3 &&
              cat <&3
          }
          [[ $$(get 10000 /) == 'HTTP/1.1 200 '* ]] &&
            [[ $$(get 9901 '/stats?filter=tollgate.membership_healthy') == *'healthy: '[1-9]* ]]
      interval: 2s
      timeout: 5s
      start_period: 60s

  api:
    image: docker.io/library/caddy:2.11.2-alpine
    command: [caddy, respond, --listen, ":8080", "the API"]

volumes:
  data-a:
  data-b:
  data-c:
  # Keeps the cluster from starting empty if the other volumes are lost.
  marks:

secrets:
  cluster.secret: {file: ./cluster.secret}
