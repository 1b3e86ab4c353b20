# The configuration that all scenarios share. The runner adds the upstreams `origin`, `model` and
# `gone`, and gives each JWT provider its keys, its audience and a default issuer. An `http`
# provider gets the URL of tests/suites/auth/session_service.rs.
providers:
  keys: {api_key: {}}
  users: {jwt: {claims: {user_prefix: "", client_prefix: ""}}}
routes:
  marker: {}    # shows the runner that a block has arrived
