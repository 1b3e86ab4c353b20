# Routes, the decision API and searches reach one counter with the same value.
needs: spellings
config:
  providers:
    partner: {jwt: {issuer: "https://partner.example", claims: {user_prefix: "partner:", client_prefix: "partner:"}}}
  limits:
    host: {by: [host], limit: 10, window: 365d}
    page: {by: [path], limit: 10, window: 365d}
    claimed: {by: [user], limit: 10, window: 365d}
    session: {by: ["header:x-session"], limit: 10, window: 365d}
    subject: {by: [user], limit: 10, window: 365d}
    unit: {by: ["claim:unit"], limit: 10, window: never}
    per-key: {by: [key], limit: 10, window: 365d}
  routes:
    host: {limits: [host]}
    page: {match: {path: /page/*}, limits: [page]}
    claimed: {limits: [{name: claimed, values: {user: "header:x-name"}}]}
    session: {limits: [session]}
    subject: {auth: users, limits: [subject]}
    partner: {auth: partner, limits: [subject]}
    unit: {auth: users, limits: [unit]}
    per-key: {auth: keys, limits: [per-key]}
steps:
  - {request: /host, host: "Shop.Test:8443", expect: &allowed {status: 200}}
  - {call: check, limit: {name: host, values: {host: "SHOP.test.:80"}}, expect: {left: {host: 8}}}
  - {request: "/page/A?x=1", expect: *allowed}
  - {call: check, limit: {name: page, values: {path: "/page/x/../%61/?y=2"}}, expect: {left: {page: 8}}}
  # A name from the request has many spellings.
  - {request: /claimed, headers: {x-name: "%5Aoe"}, values: {user: "%5Aoe"}, expect: *allowed}
  - {call: check, limit: {name: claimed, values: {user: " ZOË"}}, expect: {left: {claimed: 8}}}
  - {show: usage --user Zoe, expect: {limits: [{limit: claimed, hits: 2}]}}
  - {show: counters find claimed user=Zoe, expect: {counters: [{hits: 2}]}}
  # Credentials and long values are hashed.
  - {request: /session, headers: {x-session: s3cret}, expect: *allowed}
  - {call: check, limit: {name: session, values: {"header:x-session": s3cret}}, expect: {left: {session: 8}}}
  - {show: "counters find header:x-session=s3cret", expect: {counters: [{label: "*=sha256:", hits: 2}]}}
  - request: /unit
    each: &long [Unit-0123456789012345678901234567890123456789012345678901234567890123456789]
    jwt: {sub: ann, unit: "${it}"}
    expect: *allowed
  - {change: "credits add unit 5 --value claim:unit=${it} --id one", each: *long, expect: {balance: 14}}
  - {call: check, each: *long, limit: {name: unit, values: {"claim:unit": "${it}"}}, expect: {left: {unit: 13}}}
  # A verified name counts exactly.
  - request: /subject
    each: &names [Max, max, "m%61x", "max user=x", "mäx\"", Max-0123456789012345678901234567890123456789012345678901234567890123456789]
    jwt: {sub: "${it}"}
    expect: {status: 200, left: {subject: 9}}
  - {call: check, each: *names, limit: {name: subject, values: {user: "${it}"}}, expect: {left: {subject: 8}}}
  - {show: usage --user m%61x, expect: {limits: [{limit: subject, hits: 2}]}}
  - {request: /partner, jwt: {sub: max, iss: "https://partner.example"}, values: {user: "partner:max"}, expect: {status: 200, left: {subject: 9}}}
  - {call: check, limit: {name: subject, values: {user: "partner:max"}}, expect: {left: {subject: 8}}}
  - {change: keys create --client valued, save: key}
  - {request: /per-key, key: key, expect: *allowed}
  - {call: check, limit: {name: per-key, values: {key: "${key}"}}, expect: {left: {per-key: 8}}}
