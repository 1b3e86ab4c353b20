# The release that load.py calls.
edge: {enabled: true}
config:
  providers:
    keys: {api_key: {}}
  limits:
    per-user: {by: [user], limit: 100000000, window: month}
    per-client: {by: [client], limit: 100000000, window: month}
    small: {by: [user], limit: 5, window: month}
  routes:
    - {id: api, match: {path: /*}, auth: keys, limits: [per-client], direct_response: {body: ok}}
