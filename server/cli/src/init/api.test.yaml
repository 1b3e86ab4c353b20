# Tests of tollgate.yaml, which `tollgate test` runs without a node (docs/guides/test-a-file.md).

- name: each user gets five hits a minute
  steps:
    - check: &ann {subject: {limit: {name: plan, values: {user: ann}}}}
      repeat: 5
      expect: allowed
    - {check: *ann, expect: {status: 429, limit: plan}}
    - {after: 1m, check: *ann, expect: allowed}
