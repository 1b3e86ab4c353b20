# A route's own answer and its protective edits hold in every deployment, or the request is denied.
needs: routes
config:
  routes:
    hidden: {direct_response: {status: 404, body: '{"error": "hidden"}'}}
    greeting: {direct_response: {body: hello}}
    moved: {match: {path: "/moved/:id"}, redirect: {host: new.test, path: "/items/:id", status: 308}}
    merged: {compose: {requests: [{name: one, service: origin, path: /}]}}
    no-debug: {request_headers: {remove: [x-debug]}, request_query: {remove: [debug]}}
    tenant: {match: {path: "/tenant/:id"}, request_headers: {set: {x-tenant: "{:id}"}}}
    framed: {response_headers: {set: {x-frame-options: DENY}}}
    no-admin: {request_body: {remove: [/is_admin]}}
    owned: {request_query: {set: {owner: ann}}}
    no-server: {response_headers: {remove: [server]}}
    tiny: {upstream: {service: origin, max_body_size: 8}}
steps:
  - {request: /hidden, needs: own_answers, expect: {status: 404, body: {error: hidden}, explain: {status: 200}}}
  - {request: /moved/7, needs: own_answers, expect: {status: 308, location: "*//new.test/items/7", explain: {status: 200}}}
  - {request: /greeting, needs: edge_only, expect: {status: 200, forwarded: false}}
  - {request: /merged, method: PUT, needs: edge_only, expect: {status: 405, reason: method}}
  - {request: /no-debug, expect: {status: 200}}
  - {request: /no-debug, headers: {x-debug: "1", x.debug: "1"}, needs: header_edits, expect: {status: 200, upstream: {x-debug: null, x.debug: null}}}
  - {request: /tenant/7, headers: {x-tenant: "8"}, needs: header_edits, expect: {status: 200, upstream: {x-tenant: "7"}}}
  - {request: /framed, needs: response_edits, expect: {status: 200, x-frame-options: DENY}}
  - {request: "/no-debug?Debug=1", needs: edge_only, expect: {status: 200}}
  - {request: /no-admin, method: POST, body: {is_admin: true}, needs: edge_only, expect: {status: 200}}
  - {request: /owned, needs: edge_only, expect: {status: 200}}
  - {request: /no-server, needs: edge_only, expect: {status: 200}}
  - {request: /tiny, expect: {status: 200}}
  - {request: /tiny, method: POST, headers: {content-length: "7"}, body: {a: 1}, needs: body_size, expect: {status: 200}}
  - {request: /tiny, method: POST, headers: {content-length: "9"}, body: {a: 100}, needs: body_size, expect: {status: 413, reason: body_too_long}}
