# Credits run out, a top-up counts once, and the export has what was served.
needs: credits
config:
  limits:
    balance: {by: [client], limit: 10, window: never, metered: true, status: 402, message: top up}
  routes:
    balance: {auth: keys, limits: [{name: balance, cost: 4}]}
steps:
  - {change: keys create --client payer, save: key}
  - {request: /balance, key: key, expect: {status: 200, quota: {balance: 10}, left: {balance: 6}}}
  - {request: /balance, key: key, expect: {status: 200, left: {balance: 2}}}
  - {request: /balance, key: key, times: 3, needs: denial_status, expect: {status: 402, retry-after: null, body: {message: top up}}}
  - {change: credits add balance 5 --client payer --id payment, times: 2, expect: {balance: 7}}
  - {show: usage --client payer, expect: {limits: [{limit: balance, remaining: 7}]}}
  - {request: /balance, key: key, expect: {status: 200, left: {balance: 3}}}
  - {call: refund, limit: {name: balance, values: {client: payer}}, with: {hits: 2}, expect: {status: 200}}
  - {show: usage --client payer, expect: {limits: [{limit: balance, remaining: 5}]}}
  - {show: usage --period all --client payer, expect: {totals: [{limit: balance, used: 10}]}}
