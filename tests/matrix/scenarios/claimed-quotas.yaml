# A claim's number comes after the client's own quota, and before the tier's.
needs: key_quotas
config:
  providers:
    sellers: {jwt: {claims: {client_prefix: "", limits: {granted: [plan.calls], granted-rate: [rate]}}}}
  limits:
    granted: {by: [client], limit: 10, window: 365d}
    granted-rate: {by: [user], rate: 5/d}
  tiers:
    pro: {granted: 20}
  routes:
    granted: {auth: sellers, limits: [granted]}
    granted-rate: {auth: sellers, limits: [granted-rate]}
steps:
  - {request: /granted, jwt: &fifty {sub: s, azp: granted, tier: pro, plan: {calls: 50}}, expect: {status: 200, quota: {granted: 50}, left: {granted: 49}}}
  - {show: usage --client granted, expect: {limits: [{limit: granted, number: 50, hits: 1}]}}
  - {request: /granted, jwt: {sub: s, azp: granted, tier: pro}, expect: {status: 200, quota: {granted: 20}, left: {granted: 18}}}
  - {request: /granted, jwt: {sub: s, azp: granted}, expect: {status: 200, quota: {granted: 10}, left: {granted: 7}}}
  - {request: /granted, jwt: {sub: s, azp: granted, plan: {calls: "3"}}, expect: {status: 429, quota: {granted: 3}}}
  - {request: /granted, jwt: &broken {sub: s, azp: granted, plan: {calls: -1}}, expect: {status: 401}}
  - {request: /granted-rate, jwt: *broken, expect: {status: 200, quota: {granted-rate: 5}}}
  - {request: /granted-rate, jwt: {sub: none, rate: 0}, expect: {status: 429}}
  - {request: /granted-rate, jwt: {sub: most, rate: 9007199254740992}, expect: {status: 200}}
  - {change: clients create granted --limit granted=30/365d --provider sellers}
  - {request: /granted, jwt: *fifty, expect: {status: 200, quota: {granted: 30}, left: {granted: 26}}}
