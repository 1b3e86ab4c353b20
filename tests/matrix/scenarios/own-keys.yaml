# Tollgate's own keys reach no upstream, also on routes that do not check them.
needs: routes
config:
  routes:
    keyless: {}
    keyless-token: {auth: users}
steps:
  - {change: keys create --client careless, save: key}
  - {request: /keyless, key: key, expect: {status: 200, upstream: {x-api-key: null}}}
  - {request: /keyless-token, key: key, jwt: {sub: kay}, expect: {status: 200, upstream: {x-api-key: null}}}
  - {request: /keyless, headers: {x-api-key: theirs}, expect: {status: 200, upstream: {x-api-key: theirs}}}
