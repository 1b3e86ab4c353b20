# Tollgate as a rate limiter that your own code calls (docs/guides/decision-api.md).
# To verify API keys too, start with `tollgate init service` instead.
# Validate your edits with `tollgate check tollgate.yaml`.

# With `anonymous: false`, every call needs a token. Add `tls` before you bind
# a listener to another address (docs/operations/security.md).
listeners:
  grpc:                               # the decision API over gRPC
    address: "127.0.0.1:8081"
    anonymous: false
  http:                               # the same as JSON: POST /v1/check
    address: "127.0.0.1:8080"
    anonymous: false
  admin: {address: "127.0.0.1:6070"}  # dashboard, metrics and health checks

# A check names a limit, and has a value for each entry of its `by`.
limits:
  plan: {by: [user], rate: 5/min}     # each user has their own quota

# Git ignores .tollgate. The data includes your callers' tokens.
node:
  data_dir: .tollgate/data
