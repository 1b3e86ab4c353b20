# The demo's configuration: a small API behind the edge, and a limit for the decision API.
# The demo fills in each $(NAME) at startup.
node:
  shutdown_delay: 0s # Ctrl-C stops the demo at once.
  data_dir: unused # Monthly limits refuse `off`, but the demo stores nothing.
# Loopback only, so that trying the demo exposes nothing to the network.
listeners:
  grpc: {address: "127.0.0.1:8081"}
  http: {address: "127.0.0.1:8080"}
  edge: {address: "127.0.0.1:8000"}
# Sliding windows deny the sixth request within any 60 seconds, not only within a clock minute.
limits:
  demo:
    by: [client]
    limit: 5
    window: 60s
    algorithm: sliding_window
  plan:
    by: [client]
    limit: 5
    window: 60s
    algorithm: sliding_window
  search: # Used by the sample traffic.
    by: [client]
    limit: 60
    window: 60s
    algorithm: sliding_window
  monthly:
    by: [client]
    limit: 1000
    window: month
    metered: true
  tokens:
    by: [client]
    limit: 0
    window: never
tiers:
  free: {}
  pro: {plan: 50/60s, monthly: 100000}
providers:
  keys: {api_key: {}}
  users:
    jwt:
      issuer: https://demo.invalid
      audiences: [demo]
      keys: {inline: '$(KEYS)'}
      claims: {client_prefix: "app:"}
requirements:
  key-or-jwt: {any: [keys, users]}
upstreams:
  orders: {endpoints: ["$(ORDERS)"]}
  shop: {endpoints: ["$(SHOP)"]}
  shop-next: {endpoints: ["$(SHOP_NEXT)"], circuit_breaker: {open_time: 5s}}
  shop-switch: {endpoints: ["$(SHOP_NEXT)"]} # No circuit breaker, so /next/heal always works.
routes:
  - id: orders
    match: {path: "/api/v2/users/:id/orders", methods: [GET]}
    auth: key-or-jwt
    limits: [plan]
    upstream: {service: orders, path: "/orders?user_id=:id"}
  - id: reports
    match: {path: /api/v2/reports, methods: [GET]}
    auth: key-or-jwt
    limits: [monthly]
    upstream: orders
  - id: quotas
    match: {path: /rate_limit, methods: [GET]}
    auth: key-or-jwt
    show_quotas: true
  - id: v1
    match: {path: "/api/v1/*"}
    auth: none
    redirect: {path: "/api/v2/*", status: 308}
    deprecated: {since: "2026-01-01"}
  - id: token
    match: {path: /token, methods: [GET]}
    auth: none
    upstream: orders
  - id: tour
    match: {path: /tour, methods: [GET]}
    auth: none
    upstream: orders
  - id: start
    match: {path: "/start/:id", methods: [GET]}
    auth: none
    compose:
      requests:
        - {name: orders, service: orders, path: "/orders?user_id=:id", response_body: {keep: [/request]}}
        - {name: news, service: shop-next, path: /news, required: false, default: []}
  - id: shop
    match: {path: /shop, methods: [GET]}
    auth: none
    upstream: {service: shop, sticky: none}
  - id: next
    match: {path: /next, methods: [GET]}
    auth: none
    upstream: shop-next
  - id: switch
    match: {path: "/next/:to", methods: [GET]}
    auth: none
    upstream: shop-switch
rollouts:
  shop-2: {routes: [shop], from: shop, to: shop-next, interval: 5s, min_requests: 10}
