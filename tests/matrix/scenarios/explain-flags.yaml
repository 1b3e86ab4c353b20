# `explain` obeys each flag, rejects it, or says why it has no effect.
only: [node]
config:
  limits:
    explained: {by: [client], limit: 5, window: 365d}
  tiers:
    pro: {explained: 7}
    enterprise: {explained: 8}
  routes:
    explained: {auth: keys, limits: [explained]}
    hosted: {match: {hosts: [other.test], path: /}}
steps:
  - {show: "explain --url http://a/explained --hits 6 --exit-code", expect: {exit: 2}}
  - {show: "explain --url http://a/explained --hits 1 --exit-code", expect: {exit: 6, status: 401}}
  - {show: explain --domain tollgate --entry limit=explained --entry client=x --hits 6 --exit-code, expect: {exit: 6}}
  - show: "explain --domain d --entry a=b --${it}"
    each: ["url=http://a/", method=PUT, "header=a:b", body=1, "client-ip=::1", principal=a, route=a,
           as-user=a, as-client=a, as-tier=a, as-provider=a, as-role=a, as-scope=a, as-limit=a=1/s,
           as-label=a=b]
    expect: {exit: 2}
  - {show: "explain ${it} --method PUT", each: [--entry=a=b, --descriptor=a=b, --domain=d, --exit-code], expect: {exit: 2}}
  - {show: "explain --url http://a?x=1 -H host:other.test", expect: {route: hosted, status: 200}}
  - {show: "explain --url http://a/x/../explained --route explained", expect: {status: 400}}
  - {show: "explain --url http://a/explained --as-provider keys --as-tier pro", expect: {counters: [{number: 7}]}}
  - {show: "explain --url http://a/explained --as-limit explained=9/365d", expect: {counters: [{number: 9}]}}
  - {show: "explain --url http://a/explained --as-provider users", expect: {status: 401, omissions: ["*`users`"]}}
  - {show: "explain --url http://a/explained --as-provider nobody", expect: {omissions: ["*`nobody`"]}}
  - {show: "explain --url http://other.test/ --as-user ann", expect: {omissions: ["*`auth: none`"]}}
  - {change: clients create explained --tier enterprise}
  - {show: "explain --url http://a/explained --as-client explained --as-tier pro", expect: {counters: [{number: 8}], omissions: ["*tier"]}}
