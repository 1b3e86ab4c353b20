# A reload keeps the counts, and its limits and routes apply to the next request.
config:
  limits:
    raised: {by: [ip], limit: 2, window: 365d}
  routes:
    raised: {limits: [raised]}
    protected: {}
    removed: {}
steps:
  - {request: /raised, times: 2, expect: {status: 200}}
  - {request: /raised, times: 3, expect: {status: 429}}
  - {request: "/${it}", each: [protected, removed], needs: routes, expect: {status: 200}}
  - reload:
      limits: {raised: {limit: 5}, added: {by: [user], limit: 9, window: year, metered: true}}
      routes: {protected: {auth: keys}, removed: null, added: {auth: users, limits: [added]}}
  - {request: /raised, expect: {status: 200, quota: {raised: 5}, left: {raised: 2}}}
  - {request: /protected, needs: routes, expect: {status: 401}}
  - {request: /removed, needs: routes, expect: {status: 404}}
  - {request: /added, jwt: {sub: ann}, expect: {status: 200, left: {added: 8}}}
  - {show: usage --period all --limit added, expect: {totals: [{used: 1}]}}
