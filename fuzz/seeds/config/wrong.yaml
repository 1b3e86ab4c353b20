node: {workers: -1}
listeners: {grpc: {address: "127.0.0.1:70000"}, http: {address: 127.0.0.1:1}, admin: {address: "[::]:1"}}
bounds: {max_descriptors: 0, max_key_size: 1TiB, max_value_size: 8 KiB}
counter_store: {max_counters: 1e3, max_size: 1MiB}
ratelimit_files: [nowhere, nowhere, ""]
ratelimit: {near_limit_ratio: .nan, response_headers: on}
limits:
  A: {by: [a, a], limit: 1, window: 60s}
  b: {by: [x*], rate: 1/0s, burst: 0, algorithm: fixed_window, penalty: {max: 0s}}
telemetry: {log_format: xml, unknown: ~}
