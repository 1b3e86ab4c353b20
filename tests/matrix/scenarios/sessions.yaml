# An `http` provider's caller has limits and a tier, and the service's refusals reach the client.
needs: routes
config:
  providers:
    sessions: {http: {from: [{cookie: sid}], claims: {user: [id, "header:x-user"], tier: plan, user_prefix: "", client_prefix: ""}}}
  limits:
    of-sessions: {by: [user], limit: 1, window: 365d}
  tiers:
    pro: {of-sessions: 2}
  routes:
    signed-in: {auth: sessions, limits: [of-sessions]}
    session-formatted: {auth: sessions, error_format: {body: {code: "{status}"}}}
steps:
  - {request: /signed-in, headers: {cookie: sid=ann}, times: 2, expect: {status: 200, upstream: {x-user-id: ann, x-client-tier: pro}}}
  - {request: /signed-in, headers: {cookie: sid=ann}, expect: {status: 429}}
  - {request: /signed-in, headers: {cookie: sid=bob}, expect: {status: 200, upstream: {x-user-id: bob}}}
  - {request: /signed-in, headers: {cookie: sid=bob}, expect: {status: 429}}
  - request: "${it}"
    each: [/signed-in, /session-formatted]
    expect: {status: 302, reason: nothing_shown, location: "*/login", set-cookie: "*state=", cache-control: no-store, www-authenticate: null}
  - request: /signed-in
    headers: {cookie: sid=stale}
    expect: {status: 401, reason: service_unauthenticated, www-authenticate: Login, body: log in again}
  - request: /signed-in
    headers: {cookie: sid=banned}
    expect: {status: 403, reason: service_forbidden, content-type: text/html}
  - {request: /signed-in, headers: {cookie: "sid=${it}"}, each: [broken, page], expect: {status: 503, reason: introspection_failed}}
