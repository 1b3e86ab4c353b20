- name: <a>
  at: 2026-01-31T23:59:00Z
  clients: {acme: {tier: pro, limits: {plan: 9/min}, billing_day: 31, status: active}}
  steps:
    - {request: GET https://a/b?c, as: {client: acme, claims: {a: 1}}, headers: {x-tenant: t}, repeat: 3, expect: allowed}
    - {after: 1m, request: /open/a, from: 10.0.0.1, takes: 3s, repeat: 2, expect: {delay: 0s}}
    - request: POST /chat
      body: {model: m}
      upstream: {status: 200, headers: {a: b}, body: {usage: {total_tokens: 3}}}
      expect: {charge: {tokens: 3}, remaining: {tokens: 90}, body: {usage: []}, upstream: {name: shop}}
    - {request: /chat, upstreams: {shop: unreachable}, expect: {status: 502, headers: {a: null}}}
    - {check: {subject: {limit: {name: tokens}}, hits: 5}, expect: {limit: none}}
