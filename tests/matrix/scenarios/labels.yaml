# Policies, conditions and costs read the labels of a key, and else those of its client.
needs: routes
config:
  limits:
    labelled: {by: [client], limit: 100, window: 365d, when: "!('free' in identity.labels)"}
  routes:
    labelled:
      auth: keys
      allow: "has(identity.labels.models) && identity.labels['models'] == 'all'"
      limits: [{name: labelled, cost: "int(identity.labels.weight)"}]
    labelled-token: {auth: users, allow: "identity.labels['models'] == 'all'"}
steps:
  - {change: keys create --client labelled --label weight=3, save: plain}
  - {change: keys create --client labelled --label models=small, save: small}
  - {request: /labelled, key: plain, expect: {status: 403, reason: policy}}
  - {change: clients create labelled --label models=all --label weight=10 --provider keys --provider users}
  - {request: /labelled, key: plain, expect: {status: 200, left: {labelled: 97}}}
  - {request: /labelled, key: small, expect: {status: 403, reason: policy}}
  - {request: /labelled-token, jwt: {sub: lab, azp: labelled}, expect: {status: 200}}
  - {request: /labelled-token, jwt: {sub: lab, azp: unlabelled}, expect: {status: 403, reason: missing}}
  - {change: "keys update ${small} --label models="}
  - {request: /labelled, key: small, expect: {status: 200, left: {labelled: 87}}}
  - {change: "keys update ${plain} --label free=yes", expect: {after: {labels: {free: "yes", weight: "3"}}}}
  - {request: /labelled, key: plain, expect: {status: 200, left: {labelled: null}}}
  - {show: keys list --contains free=yes, expect: {keys: [{id: "${plain}"}]}}
