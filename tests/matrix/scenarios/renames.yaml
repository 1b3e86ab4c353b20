# Two renames and a rollback keep the balance, the payment IDs, the history, the tier and own quotas.
config:
  limits:
    purse: &purse {by: [client], limit: 0, window: never, metered: true}
    pace: &pace {by: [client], limit: 1, window: 365d}
  tiers:
    silver: {purse: 10}
  routes:
    renamed: {auth: keys, limits: [purse, pace]}
steps:
  - {change: keys create --client mover, save: key}
  - {change: clients create mover --tier silver --limit pace=50/365d}
  - {change: credits add purse 5 --client mover --id first, expect: {balance: 15}}
  - {request: /renamed, key: key, expect: {status: 200, left: {purse: 14, pace: 49}}}
  - reload:
      limits:
        purse: null
        pace: null
        pouch: {by: [client], limit: 0, window: never, metered: true, renamed_from: purse}
        tempo: {by: [client], limit: 1, window: 365d, renamed_from: pace}
      tiers: {silver: null, argent: {pouch: 10, renamed_from: silver}}
      routes:
        renamed: {limits: [pouch, tempo]}
        renamed-jwt: {auth: users, allow: "identity.tier == 'argent'", limits: [pouch]}
  - {request: /renamed, key: key, expect: {status: 200, left: {pouch: 13, tempo: 48}, log: {tier: argent}}}
  - {request: /renamed-jwt, jwt: {sub: early, tier: silver}, needs: routes, expect: {status: 200, quota: {pouch: 10}}}
  - {call: peek, needs: calls, limit: {name: purse, values: {client: mover}, tier: silver}, with: {hits: 0}, expect: {body: {statuses: [{remaining: 13}]}}}
  - {change: credits add pouch 5 --client mover --id first, expect: {balance: 13, repeated: true}}
  - {change: credits add pouch 7 --client mover --id second, expect: {balance: 20}}
  - {change: clients set mover --tier argent --limit tempo=70/365d}
  - {show: clients show mover, expect: {tier: argent, limits: {tempo: "*70", pace: null}}}
  - {show: usage --client mover, expect: {tier: argent, limits: [{limit: pouch, remaining: 20}]}}
  - reload:
      limits:
        pouch: null
        sack: {by: [client], limit: 0, window: never, metered: true, renamed_from: [purse, pouch]}
      tiers: {argent: {pouch: null, sack: 10}}
      routes: {renamed: {limits: [sack, tempo]}, renamed-jwt: null}
  - {request: /renamed, key: key, expect: {status: 200, left: {sack: 19, tempo: 67}}}
  - {show: usage --period all --client mover, expect: {totals: [{limit: sack, used: 3, tier: argent}]}}
  - reload:
      limits: {sack: null, tempo: null, purse: *purse, pace: *pace}
      tiers: {argent: null, silver: {purse: 10}}
      routes: {renamed: {limits: [purse, pace]}}
  - {request: /renamed, key: key, expect: {status: 200, left: {purse: 18, pace: 66}}}
  - {change: credits add purse 7 --client mover --id second, expect: {balance: 18, repeated: true}}
