# A ban outlasts its window and a larger quota on every route, until an operator lifts it.
config:
  limits:
    guesses: {by: [user], limit: 2, window: 15m, algorithm: sliding_window, penalty: {min: 1h}}
    guesses-total: {by: [user], limit: 100, window: 365d}
    guesses-closed: {limit: 0, window: 365d}
  tiers:
    trusted: {guesses: 50/15m}
  routes:
    guess: {auth: users, limits: [guesses-total, guesses]}
    guess-more: {auth: users, limits: [guesses]}
    guess-closed: {auth: users, limits: [guesses, guesses-closed]}
steps:
  - {request: /guess-closed, jwt: &eve {sub: eve}, times: 3, expect: {status: 429}}
  - {request: /guess, jwt: *eve, times: 2, expect: {status: 200}}
  - {show: counters find guesses user=eve, expect: {counters: [{hits: 2, banned_until: null}]}}
  - {request: /guess, jwt: *eve, expect: {status: 429, retry-after: 3600}}
  - {show: counters find guesses user=eve, expect: {counters: [{hits: 2, remaining: 0, banned_until: "*"}]}}
  - {request: /guess-more, jwt: {sub: eve, tier: trusted}, expect: {status: 429}}
  - {reload: {limits: {guesses: {limit: 3}}}}
  - {request: /guess-more, jwt: *eve, times: 6, expect: {status: 429, left: {guesses: 0}}}
  - {request: /guess-more, jwt: {sub: adam}, expect: {status: 200}}
  - {change: counters reset guesses user=eve --yes, expect: {reset: {banned_until: "*"}}}
  - {show: usage --user eve, expect: {limits: [{limit: guesses, hits: 0}, {limit: guesses-total, hits: 2}]}}
  - {request: /guess-more, jwt: *eve, times: 3, expect: {status: 200}}
