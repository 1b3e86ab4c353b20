# The configuration of a node that was started without one: a small API behind the edge, and one limit for
# whoever asks over gRPC or HTTP. What stands in $(…) is known when the node starts.
# Sliding windows, so that the 6th hit within a minute is refused wherever the minute starts.
node:
  drain_notice: 0s # Whoever starts it so waits at a terminal for its end.
# Whoever tries it has not thought about who else is on the network.
listeners:
  decide: {address: "127.0.0.1:8081"}
  http: {address: "127.0.0.1:8080"}
  edge: {address: "127.0.0.1:8000"}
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
  search: # What the demo's own clients spend.
    by: [client]
    limit: 60
    window: 60s
    algorithm: sliding_window
tiers:
  pro: {plan: 50/60s}
providers:
  keys: {api_key: {}}
  people: {jwt: {issuer: "https://demo.invalid", audiences: [demo], keys: {inline: '$(KEYS)'}}}
requirements:
  somebody: {any: [keys, people]}
upstreams:
  orders: {endpoints: ["$(ORDERS)"]}
  shop: {endpoints: ["$(SHOP)"]}
  shop-next: {endpoints: ["$(SHOP_NEXT)"], breaker: {open: 5s}}
  shop-switch: {endpoints: ["$(SHOP_NEXT)"]} # The same without a breaker, or nobody could heal it.
routes:
  - id: orders
    match: {path: "/api/v2/users/:id/orders", methods: [GET]}
    require: somebody
    limits: [plan]
    upstream: {service: orders, path: "/orders?user_id=:id"}
  - id: v1
    match: {path: "/api/v1/*"}
    require: none
    redirect: {path: "/api/v2/*", status: 308}
    deprecated: {since: "2026-01-01"}
  - id: token
    match: {path: /token, methods: [GET]}
    require: none
    upstream: {service: orders}
  - id: start
    match: {path: "/start/:id", methods: [GET]}
    require: none
    compose:
      legs:
        - {name: orders, service: orders, path: "/orders?user_id=:id", response_body: {keep: [/was_asked]}}
        - {name: news, service: shop-next, path: /news, required: false, default: []}
  - id: shop
    match: {path: /shop, methods: [GET]}
    require: none
    upstream: {service: shop, sticky: none}
  - id: next
    match: {path: /next, methods: [GET]}
    require: none
    upstream: {service: shop-next}
  - id: switch
    match: {path: "/next/:to", methods: [GET]}
    require: none
    upstream: {service: shop-switch}
rollouts:
  shop-2: {routes: [shop], from: shop, to: shop-next, interval: 5s, requests_min: 10}
