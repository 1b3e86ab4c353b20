# `cargo xtask codegen` renders the chart with these values into ../kubernetes.
omitInstanceLabel: true
restartOnChange: false
checkJob: false
persistence: {mark: false}
test: {enabled: false}
secret: {existingSecret: tollgate-cluster, pepper: false}
resources: {requests: {cpu: "1"}}
config:
  limits:
    login: {by: [ip, account], limit: 5, window: 1m, algorithm: sliding_window, penalty: {max: 5m}}
    per-ip: {by: [ip], rate: 600/m, burst: 60}
