# Held hits are unavailable to routes, and any node settles them once.
config:
  limits:
    held: {by: [client], limit: 10, window: year, metered: true}
  routes:
    held: {auth: users, limits: [{name: held, cost: 2}]}
steps:
  - {call: reserve, limit: &held {name: held, values: {client: holder}}, with: {hits: 9}, expect: {status: 200, left: {held: 1}}}
  - {show: usage --client holder, expect: {limits: [{limit: held, hits: 0, held: 9, remaining: 1}]}}
  - {request: /held, jwt: &holder {sub: ann, azp: holder}, expect: {status: 429}}
  - {call: extend, with: {reservation: "${reservation}"}, expect: {status: 200}}
  - {call: commit, with: &commit {reservation: "${reservation}", hits: 3}, expect: {body: {charged: 3, uncharged: 0, repeated: false}}}
  - {call: commit, with: *commit, expect: {body: {charged: 3, repeated: true}}}
  - {call: cancel, with: {reservation: "${reservation}"}, expect: {status: 404, error: unknown_reservation}}
  - {show: usage --client holder, expect: {limits: [{limit: held, hits: 3, remaining: 7}]}}
  - {request: /held, jwt: *holder, expect: {status: 200, left: {held: 5}}}
  - {call: reserve, limit: *held, with: {hits: 6}, expect: {status: 429, body: {reservation: null}}}
  - {call: reserve, limit: *held, with: {hits: 5}, expect: {status: 200}}
  - {call: cancel, with: {reservation: "${reservation}"}, expect: {status: 200}}
  - {call: peek, limit: *held, expect: {status: 200, body: {statuses: [{remaining: 4}]}}}
  - {show: usage --period all --client holder, expect: {totals: [{limit: held, used: 5}]}}
  # An expired reservation frees its hits, and its commit still counts once, beyond the quota too.
  - {call: reserve, limit: *held, with: {hits: 5, hold_for_seconds: 1}, expect: {status: 200}}
  - {show: usage --client holder, expect: {limits: [{limit: held, hits: 5, remaining: 5}]}}
  - {call: commit, with: &late {reservation: "${reservation}", hits: 8}, expect: {body: {charged: 8, repeated: false}}}
  - {call: commit, with: *late, expect: {body: {charged: 8, repeated: true}}}
  - {show: usage --period all --client holder, expect: {totals: [{limit: held, used: 13}]}}
