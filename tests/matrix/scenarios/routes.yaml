# Routes, credentials and policies deny for the same reasons, and such a denial spends nothing.
needs: routes
config:
  limits:
    guarded: {by: [ip], limit: 9, window: 365d}
    per-page: {by: [path], limit: 1, window: 365d}
  routes:
    open: {match: {methods: [GET]}}
    keyed: {auth: keys, limits: [guarded]}
    admins: {auth: users, allow: "'admin' in identity.roles", limits: [guarded]}
    writers: {auth: users, scopes: [write], limits: [guarded]}
    shared: {auth: keys, cors: {origins: ["https://app.test"]}}
    objects:
      match: {path: /objects/*}
      allow_path_forms: [encoded_slash, semicolon]
      allow: "!request.path.startsWith('/objects/own/')"
    locked-objects: {match: {path: /objects/locked/*}, auth: keys}
    locked-deletes: {match: {path: /objects/c/d, methods: [DELETE]}, auth: keys}
    locked-logs: {match: {path: "~/objects/logs/[a-z]+"}, priority: 1, auth: keys}
    pages: {match: {path: /pages/*}, allow_path_forms: [semicolon], limits: [per-page]}
    small: {upstream: {service: origin, max_body_size: 1KiB}}
    composed: {compose: {requests: [{name: one, service: origin, path: /}]}}
steps:
  - {request: /open, expect: {status: 200, ratelimit: null}}
  - {request: /nowhere, expect: {status: 404, reason: no_route}}
  - {request: /open%2Fx, expect: {status: 400, reason: encoded_slash}}
  - {request: /x/../open, needs: dot_segments, expect: {status: 200}}
  - {request: //keyed, needs: dot_segments, expect: {status: 401}}
  - {request: /x/../nowhere, needs: dot_segments, expect: {status: 404, reason: no_route}}
  - {request: /open, method: PUT, needs: wrong_method, expect: {status: 405, reason: method, allow: "*GET"}}
  - {request: /keyed, method: TRACE, needs: edge_replies, expect: {status: 405, reason: method}}
  - {request: /composed, method: PUT, needs: edge_replies, expect: {status: 405, reason: method}}
  - {request: /open, headers: {x_y: z}, expect: {status: 200}}
  - {request: /open, headers: {x_real_ip: z}, needs: edge_replies, expect: {status: 400, reason: underscore}}
  - {request: "/objects/a%2Fb;c", expect: {status: 200}}
  - {request: /objects/own%2Fa, expect: {status: 403, reason: policy}}
  - {request: /objects/a%252F, expect: {status: 400, reason: encoded_twice}}
  - {request: /objects/locked%2Fa, expect: {status: 400, reason: other_route}}
  - {request: "/objects/c%2Fd?_method=DELETE", expect: {status: 400, reason: other_route}}
  - {request: /objects/logs%2Fa, expect: {status: 400, reason: other_route}}
  - {request: /pages/a, expect: {status: 200}}
  - {request: "/pages/a;1", expect: {status: 429}}
  - request: /small
    method: PUT
    body: [&c [&b [&a "0123456789012345678901234567890123456789", *a, *a], *b, *b], *c, *c]
    needs: edge_replies
    expect: {status: 413, reason: body_too_long}
  - request: /shared
    method: OPTIONS
    headers: {origin: "https://app.test", access-control-request-method: GET}
    needs: edge_replies
    expect: {status: 204}
  - {change: keys create --client routed, save: key}
  - {request: /keyed, expect: {status: 401, error: unauthenticated, www-authenticate: "*ApiKey"}}
  - {request: /keyed, key: key, expect: {status: 200, left: {guarded: 8}}}
  - {change: "keys revoke ${key} --yes"}
  - {request: /keyed, key: key, expect: {status: 403, reason: revoked_key}}
  - {request: /admins, jwt: {sub: ann}, expect: {status: 403, reason: policy}}
  - {request: /admins, jwt: {sub: ann, roles: [admin], aud: other}, expect: {status: 401, reason: audience}}
  - {request: /writers, jwt: {sub: ann}, expect: {status: 403, reason: scope}}
  - {request: /admins, jwt: {sub: ann, roles: [admin]}, expect: {status: 200, left: {guarded: 7}}}
  - {request: /writers, jwt: {sub: ann, scope: write}, expect: {status: 200, left: {guarded: 6}}}
