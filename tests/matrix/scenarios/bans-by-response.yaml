# Only the responses that cost something lead to a ban.
needs: holds
config:
  limits:
    failures: {by: [user], limit: 1, window: 15m, algorithm: sliding_window, penalty: {min: 1h}}
  routes:
    succeed: {auth: users, limits: [{name: failures, cost: "response.status == 401 ? 1 : 0"}]}
    fail: {auth: users, limits: [{name: failures, cost: "response.status == 200 ? 1 : 0"}]}
steps:
  - {request: /succeed, jwt: &mallory {sub: mallory}, expect: {status: 200}}
  - {show: usage --user mallory, expect: {limits: [{limit: failures, remaining: 1}]}}
  - {request: /fail, jwt: *mallory, expect: {status: 200}}
  - {show: counters find failures user=mallory, expect: {counters: [{hits: 1, held: 0, banned_until: null}]}}
  - {request: /succeed, jwt: *mallory, expect: {status: 429, retry-after: 3600}}
  - {show: counters find failures user=mallory, expect: {counters: [{hits: 1, banned_until: "*"}]}}
