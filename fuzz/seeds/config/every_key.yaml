node:
  workers: 0
listeners:
  decide:
    address: "[::]:8081"
  http:
    address: "[::]:8080"
  admin:
    address: "127.0.0.1:6070"
bounds:
  descriptors_max: 100
  entries_max: 32
  key_bytes_max: 256
  value_bytes_max: 8KiB
  domain_bytes_max: 256
  message_bytes_max: 256KiB
ledger:
  keys_max: 1000000
  bytes_max: 512MiB
  reservations_max: 100000
  anonymous_reservations_percent: 80
  anonymous_hold_max: 1h
ratelimit_files: []
ratelimit:
  shadow_mode: false
  quota_mode: false
  merge_domains: false
  response_headers: off
  dynamic_metadata: false
  near_limit_ratio: 0.8
  unit_multiplier: auto
limits:
  login:
    by: [client]
    limit: 5
    window: 60s
    algorithm: sliding_window
    penalty:
      max: 5m
    shadow: false
  api:
    by: [client]
    rate: 600/m
    burst: 60
    shadow: false
telemetry:
  log_format: text
  log_level: info
