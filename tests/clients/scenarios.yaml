# What every client must do. README.md describes the steps, and tollgate.yaml has the routes.

- name: the example protects its handler
  app: example
  steps:
    - {get: /hello, key: null, status: 401}
    - {get: /hello, times: 3, json: {client: $client, tier: free}}
    - {get: /hello, status: 429}

# Its second part follows the nodes' failures, so that no time is spent on waiting.
- name: a long stream takes its slot
  client: long
  steps:
    - {open: /slots/stream}
    - {get: /slots/ok, status: 429}

- name: a missing or wrong key gets 401
  steps:
    - {get: /api/ok, key: null, status: 401, headers: {www-authenticate: .+}}
    - {get: /api/ok, key: $wrong_key, status: 401}
    - {get: /api/ok, json: {client: $client, tier: free, key_id: $key_id}}

- name: a policy denies with 403
  steps:
    - {get: /admin/ok, status: 403}

- name: a policy allows the right tier
  tier: pro
  steps:
    - {get: /admin/ok, json: {tier: pro}}

# Starlette and axum show middleware what their mounts remove, and their own tests cover nesting.
- name: a mount hides no policy
  without: [python, rust]
  steps:
    - {get: /en/admin/ok, status: 403}
    - {get: /en/api/ok, headers: {x-ratelimit-remaining: "2"}}

- name: nested middleware bills once
  without: [python, rust]
  steps:
    - {get: /nested/ok, times: 3}
    - {totals: {calls: 3}}

- name: a spent plan gets 429 with headers
  steps:
    - {get: /api/ok, headers: {x-ratelimit-limit: "3", x-ratelimit-remaining: "2"}}
    - {get: "/api/ok?status=404", status: 404, headers: {x-ratelimit-remaining: "1"}}
    - {open: /api/stream, headers: {x-ratelimit-remaining: "0"}}
    - {abort: stream}
    - get: /api/ok
      status: 429
      headers:
        retry-after: '[1-9]\d*'
        ratelimit: '"plan";r=0;t=\d+;a=0;w=\d+'
        ratelimit-policy: '"plan";q=3;w=3600'
        x-ratelimit-remaining: "0"

- name: several limits are checked atomically
  steps:
    - check:
        limits:
          - &messages {name: messages, values: {user: $client}}
          - &plan {name: plan, values: {client: $client}}
        hits: 2
      json: {outcome: allowed, proceed: true, remaining: [98, 1]}
    - {check: {limits: [*messages, *plan], hits: 2, fail_open: true}, json: {outcome: denied, proceed: false}}
    - {check: {limits: [*messages, *plan]}, json: {outcome: allowed, remaining: [97, 0]}}

- name: numbers can exceed 32 bits
  steps:
    - {check: {limits: [&large {name: large, values: {client: $client}}]}, json: {remaining: [19999999999]}}
    - {check: {limits: [*large], hits: 5000000000}, json: {remaining: [14999999999]}}
    - {reserve: {limits: [*large], hits: 7000000000, cost: 6000000000}, json: {outcome: allowed}}
    - {check: {limits: [*large]}, json: {remaining: [8999999998]}}

- name: an unknown limit never fails open
  steps:
    - check: {limits: [*plan, {name: misspelt, values: {}}], fail_open: true}
      json: {outcome: error, proceed: false}
    - {check: {limits: [*plan]}, json: {remaining: [2]}}

- name: a sequential caller needs one slot
  steps:
    - {get: /slots/ok, times: 30}

- name: an exception frees the slot
  steps:
    - {get: /slots/fail, status: [500, closed]}
    - {get: /slots/ok, after: 429}

- name: a client's abort frees the slot
  steps:
    - {open: /slots/stream}
    - {get: /slots/ok, times: 3, status: 429, headers: {retry-after: "1"}}
    - {abort: stream}
    - {get: /slots/ok, after: 429}

- name: usage, status and header set costs
  steps:
    - {get: "/budget/ok?usage=7&cost=3"}
    - {totals: {tokens: 7, failures: 0, cents: 3}}
    - {get: "/budget/ok?usage=200&cost=20&status=404", status: 404}
    - {totals: {tokens: 207, failures: 1, cents: 23}}
    - {get: /budget/fail, status: [500, closed]}
    - {totals: {tokens: 207, failures: 2, cents: 23}}

- name: a queue delays instead of denying
  steps:
    # The last is due after 1.5 s. A slow machine only adds to that.
    - {get: /queue/ok, times: 4, seconds_min: 1.2}

- name: a reservation ends with its cost
  steps:
    - reserve: {limits: [&calls {name: calls, values: {client: $client}}], hits: 50, cost: 7}
      json: {outcome: allowed}
    - {totals: {calls: 7}}
    - {reserve: {limits: [*calls], hits: 50, cost: 0}, json: {outcome: allowed}}
    - {reserve: {limits: [*calls, *messages], hits: 20}, json: {outcome: allowed}}
    - {totals: {calls: 27}}
    - {reserve: {limits: [*calls], hits: 50, cost: 4, fail: true}}
    - {totals: {calls: 31}}
    - {reserve: {limits: [*calls, *plan], hits: 4}, json: {outcome: denied}}
    - {totals: {calls: 31}}

- name: an exception cancels a reservation
  steps:
    - {reserve: {limits: [*plan], hits: 3, fail: true}}
    - {get: /api/ok, after: 429, headers: {x-ratelimit-remaining: "2"}}

- name: a billing backend issues working keys
  without: [rust]
  steps:
    - {billing: {client: $client, tier: pro, credits: 500}}
    # A change of a key or client reaches the other nodes within a second.
    - {get: /admin/ok, key: $key, after: [401, 403], json: {client: $client, tier: pro}}
    - {get: /api/ok, key: $revoked, after: [200, 401], status: 403}
    - {check: {limits: [{name: credits, values: {client: $client}}]}, json: {remaining: [509]}}

- name: a bad service token gets 503
  app: bad_token
  steps:
    - {get: /billed/ok, status: 503}
    - {logged: error}
    - {get: /billed/ok, key: null, status: 503}
    - {check: {limits: [*calls], fail_open: true}, json: {outcome: error, proceed: false}}
    - {reserve: {limits: [*calls]}, json: {outcome: error}}
    - {totals: {calls: 0}}

- name: a lost response counts once
  app: proxied
  steps:
    - {get: /billed/ok, proxy: lose_one}
    - {totals: {calls: 1}}
    - {check: {limits: [*calls], hits: 10}, proxy: lose_one, json: {outcome: allowed}}
    - {totals: {calls: 11}}
    - {reserve: {limits: [*calls, *messages], hits: 100}, proxy: lose_one, json: {outcome: allowed}}
    - {totals: {calls: 111}}
    - {get: /slots/ok, proxy: lose_one}
    - {get: /slots/ok}

- name: a call without any response is undone
  app: proxied
  steps:
    - proxy: lose_all
      together:
        - {get: /billed/ok, status: 503}
        - {get: /slots/ok, status: 503}
        - {check: {limits: [*calls, *messages], hits: 10}, json: {outcome: unavailable}}
    - {get: /slots/ok, after: 429}
    - {totals: {calls: 0}}

# In Rust, failing open is a setting of the client, which its own tests cover.
- name: a check that fails open stays billed
  app: proxied
  without: [rust]
  steps:
    - {check: {limits: [*calls], fail_open: true}, proxy: lose_all, json: {proceed: true}}
    - {totals: {calls: 1}}

- name: a proxy's HTML page allows nothing
  app: proxied
  steps:
    - proxy: html_502
      together: &unavailable
        - {get: /billed/ok, status: 503}
        - {check: {limits: [*messages]}, json: {outcome: unavailable, proceed: false}}
        - {check: {limits: [*messages], fail_open: true}, json: {outcome: unavailable, proceed: true}}
        - {reserve: {limits: [*calls]}, json: {outcome: unavailable}}
    - {proxy: html_200, together: *unavailable}
    - {get: /billed/ok}
    - {totals: {calls: 1}}

# A client stays with its node until that fails, so a failure of each in turn hits the one in use.
- name: a killed node fails no call
  steps:
    - {kill: [a]}
    - together: &available
        - {get: /billed/ok, times: 2}
        - {check: {limits: [*messages]}, json: {outcome: allowed}}
    - {start: [a]}
    - {kill: [b]}
    - {together: *available}
    - {start: [b]}
    - {kill: [c]}
    - {together: *available}
    - {start: [c]}
    - {totals: {calls: 6}}

# A thawed node reads the attempts that its clients gave up, which must not count again.
- name: a frozen node fails no call
  steps:
    - {freeze: [a]}
    - {together: *available}
    - {thaw: [a]}
    - {freeze: [b]}
    - {together: *available}
    - {thaw: [b]}
    - {freeze: [c]}
    - {together: *available}
    - {thaw: [c]}
    - {totals: {calls: 6}}

- name: a rolling restart keeps exact totals
  steps:
    - traffic:
        - {get: /billed/ok}
        - {get: "/budget/ok?usage=1&cost=1"}
      during: [{stop: [a]}, {start: [a]}, {stop: [b]}, {start: [b]}, {stop: [c]}, {start: [c]}]
    - {totals: {calls: $rounds, tokens: $rounds, cents: $rounds, failures: 0}}

- name: a long stream keeps its slot
  client: long
  steps:
    # Without renewals, the slot would be free within 30 s.
    - {stream_age: 31}
    - {get: /slots/ok, status: 429}
    - {abort: stream}
    - {get: /slots/ok, after: 429}

- name: an outage allows and bills nothing
  steps:
    - {get: /billed/ok}
    - {kill: [b, c]}
    - {together: *unavailable}
    - {kill: [a]}
    - {together: *unavailable}
    - {start: [a, b, c]}
    - {get: /billed/ok}
    - {totals: {calls: 2}}
