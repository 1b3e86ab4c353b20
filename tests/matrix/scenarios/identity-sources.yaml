# Upstreams get the scopes and the key's ID, also if the key is the second credential.
needs: routes
config:
  requirements:
    token-then-key: {all: [users, keys]}
  routes:
    sources: {auth: keys, identity_headers: &headers {x-scopes: identity.scopes, x-key-id: identity.key_id}}
    sources-both: {auth: token-then-key, identity_headers: *headers}
steps:
  - {change: keys create --client sourced --scope read --scope write, save: key}
  - {request: /sources, key: key, expect: {status: 200, upstream: {x-scopes: "read,write", x-key-id: "${key}"}}}
  - request: /sources-both
    key: key
    jwt: {sub: ann, scope: "a b,c"}
    expect: {status: 200, upstream: {x-scopes: "a,b%2Cc", x-key-id: "${key}"}}
