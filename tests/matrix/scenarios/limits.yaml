# A limit's headers, conditions and response, and the limits that need a proxy's help.
config:
  limits:
    pair: {by: [user], limit: 2, window: 365d}
    closed: {limit: 0, window: 365d, when: "request.method != 'GET'", exempt: [203.0.113.0/24]}
    watched: {limit: 1, window: 365d, shadow: true}
    named: {by: [name], limit: 5, window: 365d}
    queued: {rate: 10/s, burst: 1, wait: 5s}
    slots: {concurrent: 1}
    measured: {limit: 1000, window: 365d}
  routes:
    pair: {auth: users, limits: [pair]}
    closed: {limits: [closed]}
    watched: {limits: [watched]}
    named: {limits: [{name: named, values: {name: "body:/name"}}]}
    queued: {limits: [queued]}
    slots: {limits: [slots]}
    measured: {limits: [{name: measured, cost: response.status, reserve: 1}]}
steps:
  - &pair
    request: /pair
    jwt: {sub: ann}
    expect: {status: 200, quota: {pair: 2}, left: {pair: 1}, x-ratelimit-limit: 2, x-ratelimit-remaining: 1, x-ratelimit-reset: "*", retry-after: null}
  - {<<: *pair, expect: {status: 200, left: {pair: 0}}}
  - <<: *pair
    times: 4
    expect: {status: 429, error: rate_limited, left: {pair: 0}, x-ratelimit-remaining: 0, retry-after: "*"}
  - {<<: *pair, jwt: {sub: bob}}
  - {show: usage --user ann, expect: {limits: [{limit: pair, number: 2, hits: 2, remaining: 0}]}}
  - {change: counters reset pair user=ann --yes}
  - {show: usage --user ann, expect: {limits: [{limit: pair, hits: 0}]}}
  - *pair
  - {request: /closed, method: PUT, expect: {status: 429, retry-after: null, x-should-retry: false}}
  - {request: /closed, needs: conditions, expect: {status: 200}}
  - {request: /closed, method: PUT, from: 203.0.113.9, needs: conditions, expect: {status: 200}}
  - {request: /watched, times: 3, expect: {status: 200, ratelimit: null}}
  - {request: /named, method: PUT, body: {name: Ann}, values: {name: Ann}, needs: body_values, expect: {status: 200, left: {named: 4}}}
  - {request: /queued, times: 2, needs: queues, expect: {status: 200}}
  - {request: /slots, needs: holds, expect: {status: 200}}
  - {request: /measured, needs: holds, expect: {status: 200}}
