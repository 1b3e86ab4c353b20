# Generated from the Helm chart by `cargo xtask codegen`. Edit your own copy.
# Nodes reload limits and routes when Kubernetes updates the file in the pods, which takes up to
# 90 s. Changes to `listeners`, `cluster` and `telemetry` need a restart of the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: tollgate
  labels:
    app.kubernetes.io/name: tollgate
data:
  tollgate.yaml: |
    cluster:
      auto_join:
        address: '{name}:7600'
      data_dir: /var/lib/tollgate
      durability: os
      members:
        tollgate-0:
          address: tollgate-0:7600
        tollgate-1:
          address: tollgate-1:7600
        tollgate-2:
          address: tollgate-2:7600
      secret: ${file:/run/secrets/tollgate/cluster.secret}
    limits:
      login:
        algorithm: sliding_window
        by:
        - ip
        - account
        limit: 5
        penalty:
          max: 5m
        window: 1m
      per-ip:
        burst: 60
        by:
        - ip
        rate: 600/m
    listeners:
      admin:
        address: '[::]:6070'
      grpc:
        address: '[::]:8081'
        allow_from:
        - 127.0.0.1
        - ::1
        - 10.0.0.0/8
        - 100.64.0.0/10
        - 172.16.0.0/12
        - 192.168.0.0/16
        - fc00::/7
      http:
        address: '[::]:8080'
        allow_from:
        - 127.0.0.1
        - ::1
        - 10.0.0.0/8
        - 100.64.0.0/10
        - 172.16.0.0/12
        - 192.168.0.0/16
        - fc00::/7
    telemetry:
      log_format: json
