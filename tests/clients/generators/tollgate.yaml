node: {workers: 1}
telemetry: {log_format: json}
listeners:
  grpc: {address: "off"}
  http: {address: "127.0.0.1:0", permissions: [authorize]}
  admin: {address: "127.0.0.1:0"}
providers:
  keys: {api_key: {}}
limits:
  hourly: {by: [user], limit: 10, window: 1h, algorithm: sliding_window}
  plan: {by: [client], rate: 100/s}
tiers:
  pro: {}
routes:
  - {id: api, match: {path: /*}, auth: keys, limits: [plan]}
