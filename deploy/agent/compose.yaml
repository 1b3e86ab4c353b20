# A node, and an Envoy with an agent beside it: see README.md.
name: tollgate-agent

x-tollgate: &tollgate
  image: tollgate:0.2.0
  volumes: ["./tollgate.yaml:/etc/tollgate/tollgate.yaml:ro"]
  tmpfs: ["/run/tollgate:uid=65532,gid=65532,mode=0700"]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped

services:
  tollgate:
    <<: *tollgate
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile, args: {DIST_OPTIONS: --fast}}
    command: [serve, --config, /etc/tollgate/tollgate.yaml]
    volumes:
      - ./tollgate.yaml:/etc/tollgate/tollgate.yaml:ro
      - data:/var/lib/tollgate
      - marks:/var/lib/tollgate-marks

  agent:
    <<: *tollgate
    command: [agent, --config, /etc/tollgate/tollgate.yaml]
    # Envoy reaches the agent on 127.0.0.1.
    network_mode: service:envoy
    depends_on:
      tollgate: {condition: service_healthy}

  envoy:
    image: docker.io/envoyproxy/envoy:v1.40.2
    command: [envoy, --config-path, /etc/envoy/envoy.yaml]
    volumes: ["./envoy.yaml:/etc/envoy/envoy.yaml:ro"]
    ports: ["127.0.0.1:10000:10000"]
    depends_on:
      api: {condition: service_started}
    # Makes `up --wait` wait until Envoy reaches the API; the agent has the image's health check. A
    # request without x-user counts against no limit. Envoy's image has bash, but no curl or wget.
    healthcheck:
      test:
        - CMD
        - bash
        - -c
        - |
          exec 3<>/dev/tcp/127.0.0.1/10000 &&
            printf 'GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n' >&3 &&
            [[ $$(cat <&3) == 'HTTP/1.1 200 '* ]]
      interval: 2s
      timeout: 5s
      start_period: 60s

  api:
    image: docker.io/library/caddy:2.11.2-alpine
    command: [caddy, respond, --listen, ":8080", "the API"]

volumes:
  data:
  # Keeps the node from starting empty if the other volume is lost.
  marks:
