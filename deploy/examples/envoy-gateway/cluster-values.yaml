# Values for Tollgate's chart: each member receives the limits from Envoy Gateway.
config:
  ratelimit: {xds: true}
extraEnv:
  - {name: CONFIG_GRPC_XDS_SERVER_URL, value: "envoy-gateway.envoy-gateway-system.svc:18001"}
  # Envoy Gateway serves limits only to this ID.
  - {name: CONFIG_GRPC_XDS_NODE_ID, value: envoy-ratelimit}
  - {name: CONFIG_GRPC_XDS_SERVER_USE_TLS, value: "true"}
  - {name: CONFIG_GRPC_XDS_SERVER_TLS_CACERT, value: /certs/ca.crt}
  - {name: CONFIG_GRPC_XDS_CLIENT_TLS_CERT, value: /certs/tls.crt}
  - {name: CONFIG_GRPC_XDS_CLIENT_TLS_KEY, value: /certs/tls.key}
extraVolumes: [{name: xds, secret: {secretName: envoy-rate-limit, defaultMode: 0440}}]
extraVolumeMounts: [{name: xds, mountPath: /certs, readOnly: true}]
