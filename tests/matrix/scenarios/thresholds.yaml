# A limit's own thresholds replace the default of 80 %.
needs: credits
config:
  limits:
    watched: {by: [client], limit: 10, window: year, thresholds: [30%, 4]}
  routes:
    watched: {auth: keys, limits: [watched]}
steps:
  - {change: keys create --client watched, save: key}
  - {request: /watched, key: key, times: 3, expect: {status: 200}}
  - {event: quota.threshold_reached, expect: {limit: watched, threshold: 30, used: 3}}
  - {request: /watched, key: key, times: 7, expect: {status: 200}}
  - {event: quota.threshold_reached, expect: {limit: watched, threshold: null, threshold_remaining: 4, used: 6}}
  - {event: quota.threshold_reached, expect: {limit: watched, threshold: 100, used: 10}}
