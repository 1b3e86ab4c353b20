# Usage by a value of the request is metered, and values beyond the bound share one counter.
needs: credits
config:
  limits:
    by-model: {by: [client, "header:x-model"], limit: 3, window: year, metered: true, max_values: 2}
  routes:
    by-model: {auth: keys, limits: [by-model]}
steps:
  - {change: keys create --client modeller, save: key}
  - {request: /by-model, key: key, headers: {x-model: "${it}"}, each: [small, large, small, a, b, c], expect: {status: 200}}
  - {request: /by-model, key: key, headers: {x-model: d}, expect: {status: 429}}
  - {request: /by-model, key: key, headers: {x-model: large}, expect: {status: 200, left: {by-model: 1}}}
  - show: usage --period all --client modeller
    expect: {totals: [{of: "header:x-model=(other)", used: 3}, {used: 2}, {used: 2}]}
