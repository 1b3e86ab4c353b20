# tollgate serve --config deploy/examples/envoy/tollgate.yaml
# Envoy runs on this machine, so the default listeners on loopback are enough.
ratelimit_files: [limits/]
