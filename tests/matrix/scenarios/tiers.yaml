# Reports show the quota that applied, also where only a JWT or a call named the tier.
needs: tiers
config:
  limits:
    tiered: {by: [user], limit: 10000, window: 365d, algorithm: sliding_window}
  tiers:
    pro: {tiered: 100000}
    enterprise: {tiered: 1000000}
  routes:
    tiered: {auth: users, limits: [{name: tiered, cost: 300}]}
steps:
  - {request: /tiered, jwt: {sub: basil}, expect: {status: 200, quota: {tiered: 10000}, left: {tiered: 9700}}}
  - {request: /tiered, jwt: {sub: pia, tier: pro}, expect: {status: 200, quota: {tiered: 100000}, x-ratelimit-limit: 100000}}
  - {request: /tiered, jwt: {sub: enzo, tier: enterprise}, expect: {status: 200, quota: {tiered: 1000000}}}
  - {show: usage --user basil, expect: {limits: [{limit: tiered, number: 10000, remaining: 9700}]}}
  - {show: usage --user pia, expect: {limits: [{limit: tiered, number: 100000, remaining: 99700}]}}
  - {show: usage --user enzo, expect: {limits: [{limit: tiered, number: 1000000, remaining: 999700}]}}
  - {show: counters find tiered user=pia, expect: {counters: [{hits: 300, remaining: 99700}]}}
