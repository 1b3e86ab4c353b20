# Values for Tollgate's chart. `config` is the content of tollgate.yaml.
config:
  providers:
    keys: {api_key: {}}
  limits:
    plan: {by: [client], rate: 3/h}
  routes:
    - {id: api, match: {path: /api/*}, auth: keys, limits: [plan]}
