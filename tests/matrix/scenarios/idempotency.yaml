# A key stands for one request, whichever node and Raft group get it.
needs: calls
config:
  limits:
    once: {by: [user], limit: 10, window: 365d}
steps:
  - {call: check, at_once: 6, limit: &ann {name: once, values: {user: ann}}, with: &retry {idempotency_key: retry}, expect: {statuses: {200: 6}}}
  - {call: check, times: 3, limit: *ann, with: *retry, expect: {status: 200, left: {once: 9}}}
  - {call: check, limit: *ann, with: {<<: *retry, hits: 2}, expect: &conflict {status: 409, error: idempotency_conflict}}
  - {call: reserve, limit: *ann, with: *retry, expect: *conflict}
  - {call: check, times: 11, limit: {name: once, values: {user: "later${it}"}}, with: *retry, expect: *conflict}
  - call: check
    at_once: 12
    limit: {name: once, values: {user: "racer${call}"}}
    with: {idempotency_key: race}
    expect: {statuses: {200: 1, 409: 11}}
  - &reserve {call: reserve, limit: *ann, with: {hits: 5, idempotency_key: hold}, expect: {status: 200}}
  - {<<: *reserve, expect: {left: {once: 4}, body: {reservation: "${reservation}"}}}
  - {call: commit, times: 2, with: {reservation: "${reservation}", hits: 3, idempotency_key: settle}, expect: {body: {charged: 3}}}
  - {call: refund, times: 2, limit: *ann, with: {idempotency_key: back}, expect: {status: 200}}
  - {show: counters find once user=ann, expect: {counters: [{hits: 3, held: 0}]}}
