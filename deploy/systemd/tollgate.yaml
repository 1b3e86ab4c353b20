# /etc/tollgate/tollgate.yaml: the configuration of a single node. For all keys, see
# docs/reference/config.example.yaml. The node stores its API keys and counters in the unit's state
# directory, as /var/lib/tollgate/single.
listeners:
  # Callers need no credentials, so only this machine and private networks may connect. Narrow the list
  # to the networks of your callers.
  grpc: {allow_from: &callers [127.0.0.1, "::1", 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]}
  http: {allow_from: *callers}
  admin:
    # Admin tokens, which outlast a restore of the data. Create one with `tollgate admin token create`.
    tokens_file: /var/lib/tollgate/tokens.json
limits:
  login: {by: [ip, account], limit: 5, window: 1m, algorithm: sliding_window, penalty: {max: 5m}}
  per-ip: {by: [ip], rate: 600/m, burst: 60}
telemetry: {log_format: json}
