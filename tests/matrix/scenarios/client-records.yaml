# Each change of a client's record applies, and the total counts only the allowed requests.
# `show_quotas` lists the first 32 limits of all scenarios by name.
config:
  limits:
    annual: {by: [client], limit: 0, window: year, metered: true}
  tiers:
    pro: {annual: 100}
  routes:
    annual: {auth: keys, limits: [annual]}
    quotas: {auth: keys, show_quotas: true}
steps:
  - {change: keys create --client acme, save: key}
  - &denied {request: /annual, key: key, expect: {status: 429}}
  - {change: clients create acme --tier pro}
  - {request: /annual, key: key, expect: {status: 200, quota: {annual: 100}, left: {annual: 99}}}
  - {change: clients suspend acme}
  - {request: /annual, key: key, needs: suspension, expect: {status: 403, reason: client_suspended}}
  - {change: clients resume acme}
  - {request: /annual, key: key, expect: {status: 200, left: {annual: 98}}}
  - {change: clients set acme --limit annual=2}
  - {request: /annual, key: key, times: 3, expect: {status: 429, quota: {annual: 2}}}
  - {change: clients set acme --limit annual=}
  - {request: /annual, key: key, expect: {status: 200, left: {annual: 97}}}
  - {show: usage --client acme, expect: {tier: pro, limits: [{limit: annual, number: 100, hits: 3}]}}
  - {change: clients delete acme --yes}
  - {request: /annual, key: key, needs: suspension, expect: {status: 403, reason: revoked_key}}
  - {change: clients create acme}
  - {change: keys create --client acme, save: key}
  - *denied
  - {show: usage --period all --client acme, expect: {totals: [{limit: annual, used: 3, closed: false}]}}
  - request: /quotas
    key: key
    needs: show_quotas
    expect: {status: 200, forwarded: false, body: {resources: {annual: {used: 3, history: [{used: 3}]}}}}
