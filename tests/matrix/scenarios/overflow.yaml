# `else` spends a second limit beyond the first: credits, billed overage or a slow rate.
needs: overflow
config:
  limits:
    included: {by: [client], limit: 10, window: year, metered: true, rollover: 50%}
    topped-up: {by: [client], limit: 0, window: never, status: 402}
    bundled: {by: [client], limit: 2, window: year}
    overage: {by: [client], limit: 3, window: year, metered: true}
    full-speed: {by: [client], limit: 1, window: year}
    throttled: {by: [client], rate: 1/h}
    first-tokens: {by: [client], limit: 20, window: year, metered: true}
    further-tokens: {by: [client], limit: 1000, window: year, metered: true}
  routes:
    divided: {auth: users, upstream: model, limits: [{name: first-tokens, else: further-tokens, usage: openai_chat, reserve: 15}]}
    gone-divided: {auth: users, upstream: gone, limits: [{name: first-tokens, else: further-tokens, cost: 25}]}
    gone-bundled: {auth: users, upstream: gone, limits: [{name: bundled, else: overage, cost: 2}]}
    included: {auth: keys, limits: [{name: included, else: topped-up, cost: 4}]}
    bundled: {auth: keys, limits: [{name: bundled, else: overage}]}
    throttled: {auth: keys, limits: [{name: full-speed, else: throttled}]}
steps:
  - {change: keys create --client overflowing, save: key}
  - {request: /included, key: key, expect: {status: 200, left: {included: 6, topped-up: 0}, x-ratelimit-remaining: 6}}
  - {request: /included, key: key, expect: {status: 200, left: {included: 2, topped-up: 0}}}
  - {request: /included, key: key, times: 2, expect: {status: 402, retry-after: "*"}}
  - {change: credits add topped-up 7 --client overflowing --id payment, expect: {balance: 7}}
  - {request: /included, key: key, expect: {status: 200, left: {included: 0, topped-up: 5}, x-ratelimit-remaining: 5}}
  - {request: /included, key: key, expect: {status: 200, left: {included: 0, topped-up: 1}}}
  - {show: usage --period all --client overflowing, expect: {totals: [{limit: included, used: 10}]}}
  - {show: usage --balances --client overflowing, expect: {balances: [{limit: topped-up, balance: 1, spent: 6}]}}
  - {request: /bundled, key: key, times: 5, expect: {status: 200}}
  - {request: /bundled, key: key, times: 2, expect: {status: 429}}
  - {show: usage --period all --client overflowing --limit overage, expect: {totals: [{used: 3}]}}
  - {request: /throttled, key: key, times: 2, expect: {status: 200}}
  - {request: /throttled, key: key, expect: {status: 429, left: {full-speed: 0, throttled: 0}}}
  - {bill: /divided, model: json, needs: ends, expect: {first-tokens: 20, further-tokens: 10}}
  - {bill: /gone-divided, model: json, needs: ends, expect: {first-tokens: 0, further-tokens: 0}}
  - {bill: /gone-bundled, model: json, needs: ends, expect: {bundled: 0}}
