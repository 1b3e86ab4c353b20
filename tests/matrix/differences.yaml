# The intended differences between deployments. Any other difference is a fault.
# README.md describes the keys. `cargo xtask codegen` writes docs/reference/deployments.md.
introduction: |
  # Features by deployment

  `cargo xtask codegen` generates this page from [the table](../../tests/matrix/differences.yaml) by which the tests compare deployments.

  Deployments with a *yes* give the same response and spend the same counters. The first three columns use Tollgate's [edge](../concepts/edge.md). Forward auth has the same restrictions without an agent. Other pages cover [open streams](../concepts/edge.md#open-streams) and [outages](../operations/failures.md#failure-behaviour).

deployments:
  node: single node
  cluster: "[cluster](../operations/cluster.md)"
  edge: "[standalone edge](../guides/standalone-edge.md)"
  envoy: "[Envoy's ext_authz](../guides/envoy.md#ext_authz)"
  ext_proc: "[Envoy's ext_proc](../guides/envoy.md#ext_proc)"
  agent: "[agent](../concepts/leases.md#the-agent) with forward auth"
  authorize: "[`Authorize`](../start/from-code.md)"
  api: "[decision API](../guides/decision-api.md)"

features:
  - id: routes
    title: "[routes](../concepts/routes.md), credentials and policies"
    except:
      api: {text: "no: the caller names the limit and its values"}
  - id: tiers
    title: tiers, and a [client's own quota](../concepts/billing.md#client-records)
  - id: key_quotas
    title: an API key's own quota, a quota from a claim, and a route's `tiers`
    except:
      api: &skipped {text: "no"}
  - id: atomic
    title: several limits, of which a denial spends none
  - id: credits
    title: "[credits and usage history](../concepts/billing.md)"
  - id: overflow
    title: "[`else`](../concepts/billing.md#beyond-the-allowance), which spends a second limit beyond the first"
    except:
      api: *skipped
  - id: spellings
    title: one counter for all [spellings](keys.md#values-in-the-decision-api) of a value
  - id: conditions
    title: "[`when` and `exempt`](../concepts/limits.md#counters)"
    except:
      api: {text: ignored, expect: {status: 429}}
  - id: denial_status
    title: a limit's [`status` and `message`](../guides/limit-recipes.md#protect-the-backend-with-503)
    observations: [error]
    except:
      api: {text: 429 with the verdict, expect: {status: 429}}
  - id: suspension
    title: 403 for a suspended client
    except:
      api: {text: 429 by the limit `client_suspended`, expect: {status: 429, quota: {client_suspended: 0}}}
  - id: blocks
    title: 403 for a blocked caller
    except:
      api: {text: 429 by the limit `blocked`, expect: {status: 429, quota: {blocked: 0}}}
  - id: x_headers
    title: "[`X-RateLimit-*`](../concepts/limits.md#response-headers) beside `RateLimit`"
    observations: [x-ratelimit-limit, x-ratelimit-remaining, x-ratelimit-reset]
    except:
      api: *skipped
  - id: body_values
    title: counting by the [request body](keys.md#request-bodies); ext_authz needs `with_request_body`
    except:
      agent: &no_body {text: 503 (`value_unavailable`), expect: {status: 503}}
  - id: body_rules
    title: policies, conditions and costs that read the body
    except:
      agent: *no_body
      api: *skipped
  - id: queues
    title: "[queues](../concepts/limits.md#queue-requests); with ext_authz, within the call's timeout"
    except:
      agent: {text: 429 unless a hit is free}
      api: {text: with `max_wait_seconds`}
  - id: holds
    title: "[concurrency limits](../concepts/limits.md#concurrency) and [costs from the response](../concepts/billing.md#costs-from-the-response)"
    except:
      envoy: {text: "503 without [more filters](../guides/envoy.md#concurrency-and-costs-without-ext_proc)", expect: {status: 503}}
      agent: {text: 503 (`end_not_reported`), expect: {status: 503}}
      api: {text: with reservations}
  - id: ends
    title: a [charge](../concepts/billing.md#the-charge) that depends on the request's end; ext_authz needs those filters
    except:
      agent: *skipped
      api: &committed {text: the caller commits it}
  - id: empty_failures
    title: the status 200 counts if a failure follows it before any output
    except:
      agent: *skipped
      authorize: {text: as 500, expect: {fixed: 5, by_status: 1, by_member: 0, by_header: 7, by_tokens: 0}}
      api: *committed
  - id: refunds
    title: no fixed cost on the bill if no upstream is reached; ext_authz needs those filters
    except:
      agent: {text: billed at admission, expect: {fixed: 5}}
      api: {text: with `Refund`, expect: {fixed: 5}}
  - id: prompt_reading
    title: reading the prompt, and refusing one that is not a JSON object
    except:
      envoy: *skipped
      agent: *skipped
      authorize: *skipped
      api: *skipped
  - id: prompts
    title: the tokens of a stream that is stopped
    except:
      envoy: &at_least {text: at least the estimate, expect: {fixed: 5, by_status: 10, by_member: 40, by_header: 7, by_tokens: 100}}
      agent: *skipped
      authorize: &reported {<<: *at_least, text: "the reported usage, or else the estimate"}
      api: *committed
  - id: reading_on
    title: reading on if the client leaves just before the usage
    except:
      envoy: *at_least
      ext_proc: {text: as a stopped stream, expect: {fixed: 5, by_status: 10, by_member: 40, by_header: 7, by_tokens: 11}}
      agent: *skipped
      authorize: *reported
      api: *committed
  - id: unanswered
    title: only the prompt's tokens if the client leaves before the response
    except:
      envoy: &estimates {text: the estimate, expect: {fixed: 5, by_status: 10, by_member: 40, by_header: 50, by_tokens: 100}}
      agent: *skipped
      authorize: *estimates
      api: *committed
  - id: missing_usage
    title: the prompt's tokens if a response reports none
    except:
      envoy: {text: only the output or the estimate, expect: {by_tokens: 150}}
      agent: *skipped
      authorize: &estimate {text: the estimate, expect: {by_tokens: 100}}
      api: *committed
  - id: background
    title: a background response costs its output cap, or is refused
    except:
      envoy: *estimate
      agent: *skipped
      authorize: *estimate
      api: *committed
  - id: dead_holders
    title: the estimate is charged if the proxy dies
    except:
      agent: *skipped
      api: {text: a reservation expires unspent}
  - id: show_quotas
    title: "[`show_quotas`](../guides/sell-plans.md#let-customers-see-their-usage)"
    except:
      envoy: {text: as `quotas` in the filter's metadata}
      agent: {text: "403"}
      api: {text: with `Peek`}
  - id: dot_segments
    title: "[resolving](../concepts/routes.md#path-normalization) `..` and `//` in paths"
    except:
      envoy: {text: 400 without `normalize_path` and `merge_slashes`, expect: {status: 400}}
      agent: &invalid {text: "400", expect: {status: 400}}
      authorize: *invalid
      api: *skipped
  - id: wrong_method
    title: 405 if a path has routes only for other methods
    except:
      envoy: &not_found {text: "404", expect: {status: 404}}
      ext_proc: *not_found
      agent: *not_found
      authorize: *not_found
      api: *skipped
  - id: own_answers
    title: "`redirect`, and `direct_response` with an error status"
    except:
      authorize: &denied {text: "403", expect: {status: 403}}
      api: *skipped
  - id: edge_only
    title: other answers, and [protective edits](../concepts/routes.md#behind-another-proxy) of queries, bodies and responses
    except:
      envoy: *denied
      ext_proc: *denied
      agent: *denied
      authorize: *denied
      api: *skipped
  - id: header_edits
    title: "`remove` and `set` in `request_headers`"
    except:
      agent: &unedited {text: 403 if an edit is needed, expect: {status: 403}}
      authorize: *unedited
      api: *skipped
  - id: response_edits
    title: "`set` in `response_headers`"
    except:
      agent: *skipped
      authorize: *skipped
      api: *skipped
  - id: body_size
    title: a `max_body_size` below the default; other proxies need `Content-Length`
    except:
      agent: {text: 403 for methods with a body, expect: {status: 403}}
      api: *skipped
  - id: edge_replies
    title: CORS, rewrites, and the edge's other edits and checks
    except:
      envoy: *skipped
      ext_proc: *skipped
      agent: *skipped
      authorize: *skipped
      api: *skipped
  - id: forwarding
    title: forwarding allowed requests
    observations: [forwarded]
    except:
      agent: {text: by your proxy}
      authorize: {text: your handler runs}
      api: *skipped
  - id: identity_headers
    title: identity headers for the upstream
    observations: [upstream]
    except:
      authorize: {text: a typed identity}
      api: *skipped
  - id: access_log
    title: access log with the client, key, tier and reason
    observations: [log]
    except:
      envoy: *skipped
      ext_proc: *skipped
      agent: *skipped
      authorize: *skipped
      api: *skipped
  - id: calls
    title: "[reservations](../guides/decision-api.md#reservations) and [idempotency keys](../guides/decision-api.md#retries-and-deadlines)"
    except:
      edge: &at_nodes {text: call a node}
      envoy: *at_nodes
      ext_proc: *at_nodes
