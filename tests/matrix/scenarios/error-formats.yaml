# Denials get their route's format exactly once, and can name the wait.
needs: routes
config:
  limits:
    worded: {by: [route], rate: 1/d, message: "{wait} {{{retry_after}}} s"}
    hopeless: {limit: 1, window: 365d, message: "wait {retry_after} s"}
    bodied: {by: [route], limit: 1, window: 365d, body: '{"wait": {retry_after}}'}
    typed: {limit: 1, window: 365d, body: '{}', content_type: 'application/json; title="é"'}
  routes:
    typed: {limits: [{name: typed, cost: "1 + 1"}]}
    formatted:
      match: {path: [/formatted/:id, /formatted/by/:id]}
      auth: users
      limits: [worded]
      error_format:
        body: {code: "{error}", message: "<{message}>", id: "{:id}", ip: "{client_ip}", wait: "{retry_after}"}
    formatted-page:
      match: {path: /formatted-page/:id}
      auth: deny
      error_format: {content_type: text/html, body: {id: "{:id}"}}
    worded-never: {limits: [{name: hopeless, cost: "1 + 1"}]}
    bodied: {limits: [bodied]}
    bodied-never: {limits: [{name: bodied, cost: "1 + 1"}]}
steps:
  - request: /formatted/by/%227
    expect:
      status: 401
      www-authenticate: Bearer
      cache-control: "*"    # `private`, or `no-store` with forward auth
      body: {code: unauthenticated, message: <a valid credential is required>, id: '"7', ip: 192.0.2.1, wait: null}
  - {request: /formatted/7, jwt: {sub: ann}, expect: {status: 200}}
  - request: /formatted/7
    jwt: {sub: ann}
    expect: {status: 429, body: {code: rate_limited, message: "*<{wait} {{8", wait: "*"}}
  - request: /formatted-page/%3Cb%3E
    expect: {status: 403, content-type: text/html; charset=utf-8, x-content-type-options: nosniff, body: {id: "&lt;b&gt;"}}
  - {request: /worded-never, expect: {status: 429, retry-after: null, body: {message: too many requests}}}
  - {request: /bodied, expect: {status: 200}}
  - {request: /bodied, expect: {status: 429, content-type: application/json, body: {wait: "*"}}}
  - {request: /bodied-never, expect: {status: 429, body: "*"}}
  # A block denies before the route is known.
  - {change: blocks create --ip 198.51.100.84 --reason test}
  - {request: /formatted/7, from: 198.51.100.84, expect: {status: 403, body: {code: forbidden, id: "7"}}}
  - {request: /typed, expect: {status: 429, content-type: 'application/json; title="é"'}}
