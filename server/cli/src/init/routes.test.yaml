# Tests of tollgate.yaml, which `tollgate test` runs without a node (docs/guides/test-a-file.md).

- name: a request without a key is refused
  steps:
    - {request: GET /orders, expect: 401}

- name: each client gets five requests a minute
  steps:
    - {request: GET /orders, as: {client: acme}, repeat: 5, expect: allowed}
    - {request: GET /orders, as: {client: acme}, expect: {status: 429, limit: plan}}
    - {request: GET /orders, as: {client: bolt}, expect: allowed}
    - {after: 1m, request: GET /orders, as: {client: acme}, expect: allowed}
