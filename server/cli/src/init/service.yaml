# Tollgate as the guard that your service calls (docs/start/from-code.md).
# Validate your edits with `tollgate check tollgate.yaml`.

# With `anonymous: false`, every call needs a token. Add `tls` before you bind
# a listener to another address (docs/operations/security.md).
listeners:
  grpc:                               # for the Rust client
    address: "127.0.0.1:8081"
    anonymous: false
    permissions: [authorize]
  http:                               # for Python, TypeScript and Go
    address: "127.0.0.1:8080"
    anonymous: false
    permissions: [authorize]
  admin: {address: "127.0.0.1:6070"}  # dashboard, metrics and health checks

providers:
  keys: {api_key: {}}                 # API keys, sent in the header x-api-key

limits:
  plan: {by: [client], rate: 5/min}   # each client has its own quota

routes:                               # your code names the route by its ID
  - id: api
    match: {path: /*}
    auth: keys                        # a request without a valid key gets 401
    limits: [plan]                    # a request over the limit gets 429

# Git ignores .tollgate. Back it up: API keys need both the data and the secret.
node:
  data_dir: .tollgate/data
authorization:
  api_keys: {peppers: ["${file:.tollgate/pepper}"]}   # secret for hashing keys
