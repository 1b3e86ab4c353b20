# A denial also spends nothing of a token bucket that callers of two tiers share.
config:
  limits:
    org: {by: ["claim:org"], rate: 100/365d}
    person: {by: [user], rate: 1/365d}
  tiers:
    free: {}
    pro: {org: 200/365d}
  routes:
    org: {auth: users, limits: [org, person]}
steps:
  - &each
    request: /org
    each: [free, pro, free, pro, free, pro, free, pro, free, pro, free, pro, free, pro, free, pro, free, pro, free, pro]
    jwt: {sub: "p${n}", org: mixed, tier: "${it}"}
    expect: {status: 200}
  - {<<: *each, expect: {status: 429}}
  - {show: "counters find org claim:org=mixed", expect: {counters: [{hits: 20}]}}
  - {request: /org, jwt: {sub: observer, org: mixed, tier: pro}, expect: {status: 200, left: {org: 179}}}
