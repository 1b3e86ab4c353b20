# Each row of the table "The charge" in docs/concepts/billing.md#costs-from-the-response, for each
# kind of cost.
last: true
config:
  limits:
    fixed: &billed {by: [client], limit: 1000000, window: year, metered: true}
    by_status: *billed
    by_member: *billed
    by_header: *billed
    by_tokens: *billed
    sold_out: {limit: 0, window: 365d}
  routes:
    flat: &flat {auth: users, upstream: model, limits: [&fixed {name: fixed, cost: 5}]}
    flat-denied: {<<: *flat, limits: [*fixed, sold_out]}
    flat-edited: {<<: *flat, request_body: {remove: [/a]}}
    gone-flat: {<<: *flat, upstream: gone}
    priced: &priced
      auth: users
      upstream: model
      limits:
        - *fixed
        - &status {name: by_status, cost: "response.status < 400 ? 10 : response.status == 504 ? 2 : 1"}
        - &member {name: by_member, cost: "response.body['/usage/completion_tokens'] * 1.0", reserve: 40}
        - &header {name: by_header, usage: "header:x-cost", reserve: 50}
        - &tokens {name: by_tokens, usage: openai_chat, reserve: 100}
    priced-denied: {<<: *priced, limits: [*fixed, *status, *member, *header, *tokens, sold_out]}
    gone-priced: {<<: *priced, upstream: gone}
    late-priced: {<<: *priced, upstream: {service: model, timeout: 1s}}
    repriced: *priced
    doomed: {<<: *priced, hold_for: 5s}
    background: {<<: *priced, limits: [{<<: *tokens, usage: openai_responses}]}
    masked: {<<: *priced, limits: [{<<: *tokens, usage: gemini}]}
    invoked: {<<: *priced, limits: [{<<: *tokens, usage: bedrock}]}
steps:
  # Complete.
  - {bill: /flat, model: json, expect: {fixed: 5}}
  - {bill: /priced, model: json, needs: ends, expect: {fixed: 5, by_status: 10, by_member: 20, by_header: 7, by_tokens: 30, settled: "*cost=30 basis=response"}}
  - {bill: /invoked, model: bedrock, needs: prompt_reading, expect: {by_tokens: 30}}
  # Denied, refused by the edge, or no upstream reached.
  - {bill: /flat-denied, model: json, expect: {fixed: 0}}
  - {bill: /flat-edited, model: json, headers: {content-type: text/plain}, needs: edge_replies, expect: {fixed: 0}}
  - {bill: /gone-flat, model: json, needs: refunds, expect: {fixed: 0, settled: "*not_sent"}}
  - {bill: /priced-denied, model: json, needs: ends, expect: &free {fixed: 0, by_status: 0, by_member: 0, by_header: 0, by_tokens: 0}}
  - {bill: /priced, model: json, body: [], needs: prompt_reading, expect: *free}
  - {bill: /masked, model: json, headers: {x-goog-fieldmask: candidates}, needs: ends, expect: {by_tokens: 0}}
  - {bill: /gone-priced, model: json, needs: ends, expect: *free}
  # The upstream fails before any output.
  - {bill: /flat, model: "${it}", each: ["500", reset], expect: {fixed: 5}}
  - {bill: /priced, model: "500", needs: ends, expect: {fixed: 5, by_status: 1, by_member: 0, by_header: 7, by_tokens: 0, settled: "*upstream_error"}}
  - {bill: /priced, model: "${it}", each: [error later, headers later], until: x-cost, then: finish, needs: empty_failures, expect: {fixed: 5, by_status: 10, by_member: 0, by_header: 7, by_tokens: 0}}
  - {bill: /priced, model: reset, needs: ends, expect: {fixed: 5, by_status: 1, by_member: 0, by_header: 0, by_tokens: 0}}
  - {bill: /late-priced, model: hang, needs: ends, expect: {fixed: 5, by_status: 2, by_member: 0, by_header: 0, by_tokens: 0}}
  # The client leaves, or the stream breaks after output.
  - {bill: /flat, model: hang, until: "", expect: {fixed: 5}}
  - {bill: /priced, model: hang, until: "", needs: unanswered, expect: &unanswered {fixed: 5, by_status: 10, by_member: 40, by_header: 50, by_tokens: 10}}
  - {bill: /late-priced, model: hang, headers: {grpc-timeout: 800m}, needs: unanswered, expect: *unanswered}
  - {bill: /priced, model: wait, until: delta, needs: prompts, expect: &stopped {fixed: 5, by_status: 10, by_member: 40, by_header: 7, by_tokens: 11, settled: "*approximated estimated=true"}}
  - {bill: /priced, model: cut later, until: delta, then: finish, needs: prompts, expect: *stopped}
  - {bill: /priced, model: finish, until: finish_reason, then: leave_and_finish, needs: reading_on, expect: {fixed: 5, by_status: 10, by_member: 20, by_header: 7, by_tokens: 30}}
  - {bill: /priced, model: wait, until: delta, body: {reasoning_effort: high}, needs: ends, expect: {fixed: 5, by_status: 10, by_member: 40, by_header: 7, by_tokens: 100}}
  # A success without the values.
  - {bill: /priced, model: "200", needs: ends, expect: {fixed: 5, by_status: 10, by_member: 40, by_header: 7, by_tokens: 100, settled: "*no_usage estimated=true"}}
  - {bill: /priced, model: long, needs: missing_usage, expect: {by_tokens: 160}}
  - {bill: /background, model: "200", body: {background: true, max_output_tokens: 8000}, needs: background, expect: {by_tokens: 8000}}
  - {bill: /background, model: headers later, until: x-cost, then: finish, body: {background: true, max_output_tokens: 8000}, needs: prompt_reading, expect: {by_tokens: 8000}}
  - {bill: /background, model: "200", body: {background: true, max_tokens: 1}, needs: background, expect: {by_tokens: 0}}
  # The price is that of the admission.
  - bill: /repriced
    model: wait
    body: {stream: true, stream_options: {include_usage: true}}
    until: delta
    then: {reload: {routes: {repriced: {limits: [{<<: *tokens, cost: 9 * usage.total}]}}}}
    needs: ends
    expect: {fixed: 5, by_status: 10, by_member: 20, by_header: 7, by_tokens: 30}
  # The holder dies.
  - {bill: /doomed, model: wait, until: delta, then: kill_proxy, needs: dead_holders, expect: {fixed: 5, by_status: 10, by_member: 40, by_header: 50, by_tokens: 100}}
