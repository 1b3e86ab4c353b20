# A request waits for a slot, and spends its other limits only if it gets one.
config:
  limits:
    turn: {concurrent: 1, wait: 5s}
    turn-brief: {concurrent: 1, wait: 100ms}
    turn-bill: {by: [client], limit: 1000, window: year, metered: true}
  routes:
    turn: {limits: [turn]}
    turn-brief: {limits: [turn-brief]}
    turn-billed: {auth: users, upstream: model, limits: [turn-bill, turn]}
    turn-brief-billed: {auth: users, upstream: model, limits: [turn-bill, turn-brief]}
steps:
  - {request: /turn, times: 30, needs: holds, expect: {status: 200}}
  - {show: counters find turn, expect: {counters: []}}
  - {call: reserve, limit: {name: turn}, with: {hold_for_seconds: 1}, expect: {status: 200}}
  - {bill: /turn-billed, model: json, needs: ends, expect: {turn-bill: 1}}
  - {call: reserve, limit: {name: turn-brief}, with: {hold_for_seconds: 300}, expect: {status: 200}}
  - {call: reserve, limit: {name: turn-brief}, expect: {status: 429}}
  - {request: /turn-brief, needs: holds, expect: {status: 429, reason: limit, retry-after: 1}}
  - {bill: /turn-brief-billed, model: json, needs: ends, expect: {turn-bill: 0}}
