# Tollgate behind Envoy, nginx, Traefik, Caddy or HAProxy (docs/guides/other-proxies.md).
# Validate your edits with `tollgate check tollgate.yaml`.

# With `anonymous: false`, every call needs a token. Add `tls` before you bind
# a listener to another address (docs/operations/security.md).
listeners:
  grpc:                               # ext_authz for Envoy
    address: "127.0.0.1:8081"
    anonymous: false
  http:                               # forward auth for the other proxies
    address: "127.0.0.1:8080"
    anonymous: false
    forward_auth: {proxies: [127.0.0.1]}
  admin: {address: "127.0.0.1:6070"}  # dashboard, metrics and health checks

providers:
  keys: {api_key: {}}                 # API keys, sent in the header x-api-key

limits:
  plan: {by: [client], rate: 5/min}   # each client has its own quota

routes:                               # no upstream: your proxy forwards
  - id: api
    match: {path: /*}
    auth: keys                        # a request without a valid key gets 401
    limits: [plan]                    # a request over the limit gets 429

# Git ignores .tollgate. Back it up: API keys need both the data and the secret.
node:
  data_dir: .tollgate/data
authorization:
  api_keys: {peppers: ["${file:.tollgate/pepper}"]}   # secret for hashing keys
  # Set these to false if your API does neither (docs/concepts/routes.md#other-spellings).
  path_suffixes: true                 # it may read /admin.json as /admin
  form_methods: true                  # it may take the method from a form's `_method`
