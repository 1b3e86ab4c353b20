# A request that one limit denies spends no other. Twelve users spread over the Raft groups.
needs: atomic
config:
  limits:
    member: {by: [user], limit: 1, window: 365d}
    team: {by: ["claim:team"], limit: 100, window: 365d}
    invoiced: {by: [client], limit: 100, window: year, metered: true}
    prepaid: {by: [client], limit: 12, window: never}
  routes:
    team: {auth: users, limits: [team, invoiced, member]}
    prepaid: {auth: users, limits: [team, member, {name: prepaid, cost: 13}]}
steps:
  - &each {request: /prepaid, times: 12, jwt: {sub: "m${it}", azp: crew, team: red}, expect: {status: 429}}
  - {show: counters find member --over, expect: {counters: []}}
  - {<<: *each, request: /team, expect: {status: 200, left: {member: 0}}}
  - {<<: *each, request: /team, expect: {status: 429, x-ratelimit-limit: 1}}
  - {show: "counters find team claim:team=red", expect: {counters: [{hits: 12, held: 0}]}}
  - {show: usage --client crew, expect: {limits: [{limit: invoiced, remaining: 88}, {limit: prepaid, remaining: 12}]}}
  - {show: usage --period all --client crew, expect: {totals: [{limit: invoiced, used: 12}]}}
