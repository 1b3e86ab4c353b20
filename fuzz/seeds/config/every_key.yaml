node:
  workers: 0
listeners:
  grpc:
    address: "[::]:8081"
    anonymous: false
  http:
    address: "[::]:8080"
    anonymous: false
  admin:
    address: "127.0.0.1:6070"
bounds:
  max_descriptors: 100
  max_entries: 32
  max_key_size: 256
  max_value_size: 8KiB
  max_domain_size: 256
  max_message_size: 256KiB
counter_store:
  max_counters: 1000000
  max_size: 512MiB
  max_reservations: 100000
  anonymous_reservations_percent: 80
  max_anonymous_hold: 1h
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
