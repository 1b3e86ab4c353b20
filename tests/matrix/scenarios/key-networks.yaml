# A key works only from its networks, also once it is cached, and after a rotation.
needs: routes
config:
  routes:
    networks: {auth: keys}
steps:
  - {change: "keys create --client networks --allow-from 192.0.2.0/24,2001:db8:9::/48 --label env=ci", save: near}
  - {request: /networks, key: near, from: 192.0.2.9, times: 10, expect: {status: 200}}
  - {request: /networks, key: near, from: "2001:db8:9::1", expect: {status: 200}}
  - {request: /networks, key: near, from: 203.0.113.91, expect: {status: 403, reason: key_network}}
  - change: keys rotate ${near}
    save: rotated
    expect: {issued: {labels: {env: ci}, allow_from: [192.0.2.0/24, "2001:db8:9::/48"]}}
  - {request: /networks, key: rotated, from: 203.0.113.91, expect: {status: 403, reason: key_network}}
  - {change: "keys update ${near} --allow-from 203.0.113.91"}
  - {request: /networks, key: rotated, from: 203.0.113.91, expect: {status: 200}}
  - {request: /networks, key: near, from: 192.0.2.9, expect: {status: 403, reason: key_network}}
  - {change: "keys update ${near} --allow-anywhere"}
  - {request: /networks, key: near, from: 192.0.2.9, expect: {status: 200}}
