# Tollgate as the reverse proxy in front of your API (docs/start/protect-an-api.md).
# Validate your edits with `tollgate check tollgate.yaml`.

listeners:
  edge: {address: "127.0.0.1:8000"}   # use ":8000" to accept other machines
  admin: {address: "127.0.0.1:6070"}  # dashboard, metrics and health checks

upstreams:
  api: {endpoints: ["http://127.0.0.1:3000"]}

providers:
  keys: {api_key: {}}                 # API keys, sent in the header x-api-key

limits:
  plan: {by: [client], rate: 5/min}   # each client has its own quota

routes:
  - id: api
    match: {path: /*}
    auth: keys                        # a request without a valid key gets 401
    limits: [plan]                    # a request over the limit gets 429
    upstream: api

# Git ignores .tollgate. Back it up: API keys need both the data and the secret.
node:
  data_dir: .tollgate/data
authorization:
  api_keys: {peppers: ["${file:.tollgate/pepper}"]}   # secret for hashing keys
  # Set these to false if your API does neither (docs/concepts/routes.md#other-spellings).
  path_suffixes: true                 # it may read /admin.json as /admin
  form_methods: true                  # it may take the method from a form's `_method`
