# A key's quota comes before its client's, then the route's tier, the tier and the limit.
needs: key_quotas
config:
  limits:
    ordered: {by: [client], limit: 10, window: 365d}
  tiers:
    pro: {ordered: 20}
  routes:
    ordered: {auth: keys, limits: [ordered]}
    ordered-better: {auth: keys, limits: [ordered], tiers: {pro: {ordered: 30}}}
steps:
  - {change: keys create --client ordered --tier pro --limit ordered=50/365d, save: own}
  - {change: keys create --client ordered --tier pro, save: pro}
  - {request: /ordered, key: pro, expect: {status: 200, quota: {ordered: 20}, left: {ordered: 19}}}
  - {request: /ordered-better, key: pro, expect: {status: 200, quota: {ordered: 30}, left: {ordered: 28}}}
  - {show: usage --client ordered, expect: {limits: [{limit: ordered, number: 30, hits: 2}]}}
  - {change: clients create ordered --limit ordered=40/365d}
  - {request: /ordered-better, key: pro, expect: {status: 200, quota: {ordered: 40}, left: {ordered: 37}}}
  - {request: /ordered-better, key: own, expect: {status: 200, quota: {ordered: 50}, left: {ordered: 46}}}
  - {show: usage --client ordered, expect: {limits: [{limit: ordered, number: 50, hits: 4}]}}
