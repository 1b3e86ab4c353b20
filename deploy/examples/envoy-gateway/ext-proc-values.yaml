# Values for Tollgate's chart. `config` is the content of tollgate.yaml.
config:
  providers:
    keys: {api_key: {}}
  limits:
    streams: {by: [client], concurrent: 2}
    tokens: {by: [client], limit: 100, window: 365d}
  routes:
    - id: chat
      match: {path: /v1/chat/completions}
      auth: keys
      allow: "request.body['/model'] == 'small'"
      limits: [streams, {name: tokens, usage: openai_chat, reserve: 50}]
