# One call names several limits, and a denial or a mistake charges none of them.
needs: calls
config:
  limits:
    several-wide: {by: [user], limit: 10, window: 365d}
    several-narrow: {by: [ip], limit: 3, window: 365d}
  routes:
    several: {limits: [several-narrow]}
steps:
  - call: check
    with: &both
      subject:
        limits:
          - &wide {name: several-wide, values: {user: many}}
          - {name: several-narrow, values: {ip: "2001:db8:5::${n}"}, hits: 2}
    expect: {status: 200, left: {several-wide: 9, several-narrow: 1}}
  - {call: check, with: *both, times: 2, expect: {status: 429}}
  - {call: reserve, with: *both, expect: {status: 429}}
  - {call: check, with: {subject: {limits: [*wide, {name: typo}]}}, expect: {status: 404, error: unknown_limit}}
  - {call: check, with: {subject: {limits: [*wide, {name: several-narrow}]}}, expect: {status: 400, body: {field: "subject.limits[1].values"}}}
  - {call: check, with: {subject: {limits: [*wide, {<<: *wide, tier: other}]}}, expect: {status: 400, body: {field: "subject.limits[1].tier"}}}
  - {call: check, with: {subject: {limits: []}}, expect: {status: 400}}
  - {show: usage --user many, expect: {limits: [{limit: several-wide, hits: 1}]}}
