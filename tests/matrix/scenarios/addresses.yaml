# Routes, the decision API and searches count an address alike.
needs: spellings
config:
  limits:
    address: {by: [ip], limit: 10, window: 365d}
    peer: {by: [peer], limit: 10, window: 365d}
    unrouted: {by: [ip], limit: 10, window: 365d}
  routes:
    address: {limits: [address]}
    peer: {limits: [{name: peer, values: {peer: ip}}]}
steps:
  - {request: /address, from: "2001:db8:1:2::1", expect: {status: 200, left: {address: 9}}}
  - {call: check, limit: {name: address, values: {ip: "2001:DB8:1:2:0::2"}}, expect: {left: {address: 8}}}
  - {call: check, limit: {name: address, values: {ip: "2001:db8:1:2::/64"}}, expect: {left: {address: 7}}}
  - {stream: address, values: {ip: "2001:db8:1:2::3"}, expect: {left: {address: 6}}}
  - {show: "counters find ip=2001:db8:1:2::4", expect: {counters: [{hits: 4}]}}
  - {request: /address, from: 192.0.2.7, expect: {status: 200, left: {address: 9}}}
  - {call: check, limit: {name: address, values: {ip: "::ffff:192.0.2.7"}}, expect: {left: {address: 8}}}
  - {stream: address, values: {ip: 192.0.2.7}, expect: {left: {address: 7}}}
  - {request: /peer, from: "2001:db8::1", values: {peer: "2001:db8::1"}, expect: {status: 200}}
  - {call: check, limit: {name: peer, values: {peer: "2001:db8::2"}}, expect: {left: {peer: 8}}}
  # A block of one address spares its neighbours, and refunds still reach their counter.
  - {change: "blocks create --ip 2001:db8:1:2::1/128 --reason test"}
  - {request: /address, from: "2001:db8:1:2::1", needs: blocks, expect: {status: 403}}
  - {call: check, limit: &blocked {name: address, values: {ip: "2001:db8:1:2::1"}}, expect: {status: 429}}
  - {call: refund, limit: *blocked, expect: {status: 200}}
  - {request: /address, from: "2001:db8:1:2::2", expect: {status: 200, left: {address: 6}}}
  # So they do in a limit that no route uses.
  - {call: check, limit: {name: unrouted, values: {ip: "2001:db8::1"}}, expect: {left: {unrouted: 9}}}
  - {call: check, limit: {name: unrouted, values: {ip: "2001:DB8::2"}}, expect: {left: {unrouted: 8}}}
