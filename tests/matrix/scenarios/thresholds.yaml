# A limit's own thresholds replace the default of 80 %.
needs: credits
config:
  limits:
    notified: {by: [client], limit: 10, window: year, thresholds: [30%, 4]}
  routes:
    notified: {auth: keys, limits: [notified]}
steps:
  - {change: keys create --client notified, save: key}
  - {request: /notified, key: key, times: 3, expect: {status: 200}}
  - {event: quota.threshold_reached, expect: {limit: notified, threshold: 30, used: 3}}
  - {request: /notified, key: key, times: 7, expect: {status: 200}}
  - {event: quota.threshold_reached, expect: {limit: notified, threshold: null, threshold_remaining: 4, used: 6}}
  - {event: quota.threshold_reached, expect: {limit: notified, threshold: 100, used: 10}}
