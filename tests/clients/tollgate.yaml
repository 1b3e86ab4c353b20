# The nodes' configuration. The runner adds the addresses and the section `cluster`.
node: {workers: 1, shutdown_delay: 0s}
listeners:
  grpc: {anonymous: false}
  http: {anonymous: false}
  admin: {}
authorization: {path_suffixes: false}
providers:
  keys: {api_key: {}}
limits:
  # A sliding window has no boundary that a run could cross.
  plan: {by: [client], limit: 3, window: 1h, algorithm: sliding_window}
  messages: {by: [user], limit: 100, window: 1h, algorithm: sliding_window}
  large: {by: [client], limit: 20000000000, window: never}
  slot: {by: [client], concurrent: 1}
  paced: {by: [client], rate: 2/s, burst: 1, wait: 30s}
  credits: {by: [client], limit: 10, window: never}
  calls: {by: [client], limit: 1000000, window: month, metered: true}
  tokens: {by: [client], limit: 1000000, window: month, metered: true}
  failures: {by: [client], limit: 1000000, window: month, metered: true}
  cents: {by: [client], limit: 1000000, window: month, metered: true}
tiers:
  free: {}
  pro: {plan: 1000000000}
routes:
  - {id: admin, match: {path: /admin/*}, auth: keys, allow: "identity.tier == 'pro'"}
  - {id: slots, match: {path: /slots/*}, auth: keys, limits: [slot]}
  - {id: billed, match: {path: /billed/*}, auth: keys, limits: [calls]}
  - {id: queue, match: {path: /queue/*}, auth: keys, limits: [paced]}
  - id: budget
    match: {path: /budget/*}
    auth: keys
    limits:
      - {name: tokens, usage: openai_chat, reserve: 100}
      - {name: failures, cost: "response.status >= 400 ? 1 : 0"}
      - {name: cents, cost: "int(response.headers['x-cost'][0])", reserve: 100}
  - {id: api, match: {path: /*}, auth: keys, limits: [plan]}
