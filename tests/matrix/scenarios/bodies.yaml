# Policies, conditions, costs and keys that read the request's body or its cookies.
config:
  limits:
    big-model: {limit: 1, window: 365d, when: "request.body['/model'] == 'large'"}
    by-choices: {limit: 100, window: 365d}
    by-expression: {by: ["cel:request.body['/user']"], limit: 5, window: 365d, on_missing: skip}
    by-field: {by: ["form:email"], limit: 5, window: 365d, on_missing: skip}
    by-member: {by: ["body:/user"], limit: 5, window: 365d, on_missing: skip}
    by-price: {limit: 100000, window: 365d}
  routes:
    body-policy: {allow: "!('/model' in request.body) || request.body['/model'] != 'large'"}
    body-list: {allow: "request.body['/tools/*/type'].all(it, it == 'function')"}
    body-shadow: {shadow_allow: "request.body['/model'] == 'small'"}
    body-when: {limits: [big-model]}
    body-cost: {limits: [{name: by-choices, cost: "'/n' in request.body ? request.body['/n'] : 1"}]}
    body-key: {limits: [by-expression]}
    body-member: {limits: [by-member]}
    body-form: {limits: [by-field]}
    body-price: {limits: [{name: by-price, reserve: 1, cost: "response.status * request.body['/n']"}]}
    body-tree: {match: {path: /body-tree/*}}
    body-leaf: {match: {path: /body-tree/leaf}, allow: "request.body['/model'] != 'large'"}
    cookie-policy: {allow: "!('ring' in request.cookies) || request.cookies['ring'] != 'beta'"}
steps:
  - &json
    request: /body-policy
    method: POST
    headers: {content-type: application/json}
    body: {model: small}
    needs: body_rules
    expect: {status: 200}
  - {<<: *json, body: {model: large}, expect: {status: 403, reason: policy}}
  - {<<: *json, body: {Model: large}, expect: {status: 400, reason: ambiguous_value}}
  - {<<: *json, body: '{"model": "large", "model": "small"}', expect: {status: 400, reason: ambiguous_value}}
  - {<<: *json, body: [{model: large}], expect: {status: 400, reason: invalid_value}}
  - {<<: *json, body: {model: [large]}, expect: {status: 400, reason: invalid_value}}
  - {<<: *json, headers: {content-type: text/plain}, expect: {status: 415, reason: unsupported_body}}
  - {<<: *json, method: GET, expect: {status: 400, reason: invalid_value}}
  - {request: /body-policy, needs: body_rules, expect: {status: 200}}
  - {<<: *json, request: /body-list, body: {tools: [{type: function}]}}
  - {<<: *json, request: /body-list, body: {tools: [{type: function}, {type: shell}]}, expect: {status: 403}}
  - {<<: *json, request: /body-list, body: {tools: [{type: function}, {name: shell}]}, expect: {status: 403}}
  - {<<: *json, request: /body-shadow, body: "{", needs: routes}
  - {<<: *json, request: /body-when, times: 2}
  - {<<: *json, request: /body-when, body: {model: large}, expect: {status: 200, left: {big-model: 0}}}
  - {<<: *json, request: /body-when, body: {model: large}, expect: {status: 429}}
  - {<<: *json, request: /body-when, body: {MODEL: large}, expect: {status: 400}}
  - {<<: *json, request: /body-cost, body: {n: 7}, expect: {status: 200, left: {by-choices: 93}}}
  - {<<: *json, request: /body-cost, body: {n: "7"}, expect: {status: 400, reason: invalid_cost}}
  - {<<: *json, request: /body-key, body: {user: Ann}, expect: {status: 200, left: {by-expression: 4}}}
  - {<<: *json, request: /body-key, body: {user: ann}, expect: {status: 200, left: {by-expression: 3}}}
  - {<<: *json, request: /body-key, body: {User: ann}, expect: {status: 400}}
  - {<<: *json, request: /body-member, body: '{"user": "ann", "user": "bob"}', expect: {status: 400}}
  - {<<: *json, request: /body-member, body: [{user: ann}], expect: {status: 400}}
  - &form
    request: /body-form
    method: POST
    headers: {content-type: application/x-www-form-urlencoded}
    body: email=Ann%40a.test
    needs: body_rules
    expect: {status: 200, left: {by-field: 4}}
  - {<<: *json, request: /body-form, body: {email: ann@a.test}, expect: {status: 200, left: {by-field: 3}}}
  - {<<: *form, request: "/body-form?email=ann@a.test", body: a=1, expect: {status: 200, left: {by-field: 2}}}
  - {<<: *form, request: "/body-form?email=bob@a.test", expect: {status: 400, reason: ambiguous_value}}
  - {<<: *json, request: /body-price, body: {n: "2"}, needs: holds, expect: {status: 400, reason: invalid_cost}}
  - {<<: *json, request: /body-price, body: {n: 2}, needs: holds}
  - {<<: *json, request: /body-tree/other, body: "{", needs: routes}
  - {<<: *json, request: /body-tree/LEAF, body: {model: large}, needs: routes, expect: {status: 400, reason: ambiguous_route}}
  - {request: /cookie-policy, headers: {cookie: "a=1; ring=stable"}, needs: routes, expect: {status: 200}}
  - {request: /cookie-policy, headers: {cookie: "ring=beta"}, needs: routes, expect: {status: 403}}
  - {request: /cookie-policy, headers: {cookie: "ring=a; ring=beta"}, needs: routes, expect: {status: 400}}
