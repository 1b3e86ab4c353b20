# Unused hits raise the next window's quota, up to the cap.
needs: credits
config:
  limits:
    carried: {by: [client], limit: 10, window: 1s, metered: true, rollover: 5}
  routes:
    carried: {auth: keys, limits: [carried]}
steps:
  - {change: keys create --client carrying, save: key}
  - {request: /carried, key: key, expect: {status: 200, quota: {carried: 10}}}
  - {event: usage.window_closed, expect: {limit: carried, used: 1}}
  - {request: /carried, key: key, times: 2, expect: {status: 200, quota: {carried: 15}}}
