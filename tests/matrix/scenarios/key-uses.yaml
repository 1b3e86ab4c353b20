# Every node learns a key's last use, whichever process has accepted the key.
needs: routes
config:
  routes:
    uses: {auth: keys}
steps:
  - {change: keys create --client uses-busy, save: busy}
  - {request: /uses, key: busy, expect: {status: 200}}
  - {change: keys create --client uses-idle --allow-from 10.0.0.0/8, save: idle}
  - {request: /uses, key: idle, expect: {status: 403}}
  - {show: "keys show ${busy}", times: 3, expect: {last_used_at: "*:00Z", is_never_used: false}}
  - {show: keys list --client uses-idle --unused 1s, expect: {keys: [{id: "${idle}", last_used_at: null}]}}
  - {show: keys list --contains uses- --unused 1h, expect: {keys: []}}
