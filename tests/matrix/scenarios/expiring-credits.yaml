# Credits that expire are spent first, and their unspent rest leaves the balance.
needs: credits
config:
  limits:
    promo: {by: [client], limit: 0, window: never}
  routes:
    promo: {auth: keys, limits: [{name: promo, cost: 4}]}
steps:
  - {change: keys create --client promoted, save: key}
  - {change: credits add promo 100 --client promoted --id bought --expires never, expect: {balance: 100}}
  - {change: credits add promo 10 --client promoted --id late --expires 2099-01-01, expect: {expires_at: "2099-01-01T00:00:00Z"}}
  - {change: credits add promo 3 --client promoted --id early --expires 1h, times: 2, expect: {balance: 113}}
  - {request: /promo, key: key, expect: {status: 200, left: {promo: 109}}}
  - {show: credits list --client promoted, expect: {balances: [{grants: [{id: bought}, {id: late, remaining: 9}, {id: early, remaining: 0}]}]}}
  - {change: credits add promo 50 --client promoted --id brief --expires 1s}
  - {show: usage --balances --client promoted, expect: {balances: [{balance: 109, spent: 4, expired: 50}]}}
  - {request: /promo, key: key, expect: {status: 200, left: {promo: 105}}}
  - {change: credits add promo 1 --client promoted --id past --expires 2020-01-01, expect: {exit: 1, stderr: "*must be in the future"}}
