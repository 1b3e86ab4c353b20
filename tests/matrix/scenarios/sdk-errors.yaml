# Denials have the form that the SDKs of the route's API read.
needs: routes
config:
  limits:
    sdk_tokens: {limit: 1000, window: 365d}
    sdk_spent: {limit: 0, window: 365d, message: the "budget" is spent}
    sdk_unpaid: {limit: 0, window: 365d, status: 402}
    sdk_bodied: {limit: 0, window: 365d, body: '{"mine": 1}'}
  routes:
    sdk-openai: &openai {auth: users, upstream: model, limits: [&tokens {name: sdk_tokens, usage: openai_chat, reserve: 1}]}
    sdk-openai-spent: {<<: *openai, limits: [*tokens, sdk_spent]}
    sdk-openai-bodied: {<<: *openai, limits: [*tokens, sdk_bodied]}
    sdk-openai-formatted: {<<: *openai, error_format: {body: {mine: "{error}"}}}
    sdk-anthropic: {<<: *openai, limits: [{<<: *tokens, usage: anthropic}, sdk_unpaid]}
    sdk-gemini: {<<: *openai, limits: [{<<: *tokens, usage: gemini}]}
    sdk-interactions: {<<: *openai, limits: [{<<: *tokens, usage: gemini_interactions}, sdk_spent]}
    sdk-bedrock: {<<: *openai, limits: [{<<: *tokens, usage: bedrock}, sdk_spent]}
    sdk-mcp: {auth: users, limits: [sdk_spent]}
steps:
  - request: /sdk-openai
    method: POST
    expect: {status: 401, www-authenticate: Bearer, body: {error: {type: authentication_error, code: unauthenticated, message: "*credential"}}}
  - request: /sdk-anthropic
    method: POST
    expect: {status: 401, body: {type: error, error: {type: authentication_error, details: {error_code: unauthenticated}}}}
  - request: /sdk-gemini
    method: POST
    expect: {status: 401, body: {error: {code: 401, status: UNAUTHENTICATED, details: [{reason: unauthenticated}]}}}
  - request: /sdk-bedrock
    method: POST
    expect: {status: 401, x-amzn-errortype: "AccessDeniedException:unauthenticated", body: {__type: AccessDeniedException}}
  - {request: /sdk-openai-formatted, method: POST, expect: {status: 401, body: {mine: unauthenticated}}}
  # Without the client's headers, the same route keeps Tollgate's form.
  - request: /sdk-mcp
    method: POST
    headers: {accept: "application/json, text/event-stream"}
    jwt: {sub: ann}
    expect: {status: 429, body: {jsonrpc: "2.0", error: {code: 429, message: the "budget" is spent, data: {error: rate_limited}}}}
  - {request: /sdk-mcp, method: POST, jwt: {sub: ann}, expect: {status: 429, body: {error: rate_limited}}}
  - &spent
    request: /sdk-openai-spent
    method: POST
    jwt: {sub: ann}
    needs: holds
    expect: {status: 429, body: {error: {type: insufficient_quota, code: rate_limited, message: the "budget" is spent}}}
  - {<<: *spent, request: /sdk-openai-bodied, expect: {status: 429, body: {mine: 1}}}
  - {<<: *spent, request: /sdk-anthropic, expect: {status: 402, body: {error: {type: billing_error}}}}
  - {<<: *spent, request: /sdk-interactions, expect: {status: 429, retry-after-ms: 0, body: {error: {code: rate_limited}}}}
  - {<<: *spent, request: /sdk-bedrock, expect: {status: 429, body: {__type: ServiceQuotaExceededException, message: "*budget"}}}
  # A refusal that follows the decision.
  - request: /sdk-openai
    method: POST
    jwt: {sub: ann}
    body: []
    needs: prompt_reading
    expect: {status: 400, explain: {status: 200}, body: {error: {type: invalid_request_error, message: "*JSON"}}}
  # A block denies before the route is known.
  - {change: blocks create --ip 198.51.100.125 --reason test}
  - {request: /sdk-openai, method: POST, from: 198.51.100.125, expect: {status: 403, body: {error: {code: forbidden}}}}
