# The node and the agent read this one file.
listeners:
  grpc:
    address: "[::]:8081"
    # Only the containers of this project reach this port. Elsewhere, give agents a token instead.
    allow_from: [127.0.0.1, "::1", 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
    permissions: [agent]
  http: {address: "off"}
  admin: {address: "127.0.0.1:6070"}
agent:
  # Plaintext, because only the containers of this project share the network.
  nodes: ["http://tollgate:8081"]
  address: "127.0.0.1:8081"
  admin: {address: "127.0.0.1:6070"}
limits:
  per-user: {by: [user], limit: 200, window: 1h, algorithm: sliding_window, mode: auto}
telemetry: {log_format: json}
