# The access log names the client that is billed, and the reason for each denial.
needs: access_log
config:
  limits:
    logged: {by: [client], limit: 0, window: year, metered: true}
  tiers:
    pro: {logged: 1}
  routes:
    logged: {auth: keys, limits: [logged]}
    logged-policy: {auth: users, allow: "request.method == 'PUT'"}
    logged-network: {allow_from: [203.0.113.0/24]}
steps:
  - {change: keys create --client billed --user ann --tier pro, save: key}
  - request: /logged
    key: key
    expect:
      status: 200
      log: &known {client: 192.0.2.1, user: ann, client_id: billed, key_id: "${key}", tier: pro, time_ms: "*", denial_reason: null}
  - {request: /logged, key: key, expect: {status: 429, reason: limit, log: {<<: *known, denial_reason: limit}}}
  - request: /logged
    expect: {status: 401, reason: nothing_shown, log: {denial_reason: nothing_shown, client_id: null, key_id: null, tier: null}}
  - request: /logged
    headers: {x-api-key: not-a-key-0123456789}
    expect: {status: 401, reason: unknown_key, log: {denial_reason: unknown_key, client_id: null}}
  - request: /logged-policy
    jwt: {sub: bob, azp: app}
    expect: {status: 403, reason: policy, log: {denial_reason: policy, user: bob, client_id: app, key_id: null}}
  - {request: /logged-network, expect: {status: 403, reason: client_ip, log: {denial_reason: client_ip}}}
