# Each change of a client's record applies, and the total counts only the allowed requests.
config:
  limits:
    yearly: {by: [client], limit: 0, window: year, metered: true}
  tiers:
    pro: {yearly: 100}
  routes:
    yearly: {auth: keys, limits: [yearly]}
    quotas: {auth: keys, show_quotas: true}
steps:
  - {change: keys create --client acme, save: key}
  - &denied {request: /yearly, key: key, expect: {status: 429}}
  - {change: clients create acme --tier pro}
  - {request: /yearly, key: key, expect: {status: 200, quota: {yearly: 100}, left: {yearly: 99}}}
  - {change: clients suspend acme}
  - {request: /yearly, key: key, needs: suspension, expect: {status: 403, reason: client_suspended}}
  - {change: clients resume acme}
  - {request: /yearly, key: key, expect: {status: 200, left: {yearly: 98}}}
  - {change: clients set acme --limit yearly=2}
  - {request: /yearly, key: key, times: 3, expect: {status: 429, quota: {yearly: 2}}}
  - {change: clients set acme --limit yearly=}
  - {request: /yearly, key: key, expect: {status: 200, left: {yearly: 97}}}
  - {show: usage --client acme, expect: {tier: pro, limits: [{limit: yearly, number: 100, hits: 3}]}}
  - {change: clients delete acme --yes}
  - *denied
  - {show: usage --period all --client acme, expect: {totals: [{limit: yearly, used: 3, closed: false}]}}
  - request: /quotas
    key: key
    needs: show_quotas
    expect: {status: 200, forwarded: false, body: {resources: {yearly: {used: 3, history: [{used: 3}]}}}}
