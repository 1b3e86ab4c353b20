# An identity is one caller, whatever its name and address.
needs: routes
config:
  providers:
    bare: {jwt: {claims: {client_prefix: "bare:"}}}
    tenanted:
      jwt:
        issuer: "https://tenants.example/{tenantid}"
        tenants: [a, b]
        claims: {user_prefix: "tenant:{tenantid}:", client_prefix: "tenant:{tenantid}:"}
  limits:
    namesakes: {by: [user], limit: 5, window: 365d}
  routes:
    by-key: {auth: keys, limits: [namesakes]}
    by-token: {auth: bare, limits: [namesakes]}
    by-tenant: {auth: tenanted, limits: [namesakes]}
steps:
  - {request: /by-token, jwt: {sub: nina, azp: namesake}, expect: {status: 200, left: {namesakes: 4}}}
  - {change: keys create --client namesake, save: first}
  - {change: keys create --client neighbour, save: second}
  # A key without a user counts by its client, which no user can name.
  - {request: /by-key, key: first, times: 2, expect: {status: 200}}
  - {request: /by-key, key: second, expect: {status: 200, left: {namesakes: 4}}}
  - {request: /by-token, jwt: {sub: "client:namesake"}, expect: {status: 200, left: {namesakes: 4}}}
  # The key of a namesake neither locks the tokens out, nor shares its client with them.
  - request: /by-token
    jwt: {sub: nina, azp: namesake}
    expect: {status: 200, left: {namesakes: 3}, upstream: {x-client-id: "bare:namesake"}}
  # Each tenant has its own users, whom no other issuer can name.
  - request: /by-tenant
    each: [a, b]
    jwt: {sub: nina, iss: "https://tenants.example/${it}", tid: "${it}"}
    expect: {status: 200, left: {namesakes: 4}, upstream: {x-user-id: "tenant:${it}:nina"}}
  - {request: /by-token, jwt: {sub: "tenant:a:nina"}, expect: {status: 401, reason: unusable_claim}}
  - {request: /by-token, jwt: {sub: nina, typ: Refresh}, expect: {status: 401, reason: type}}
