# Alerts for Tollgate. docs/reference/alerts.md is the runbook, and alerts_test.yaml has the tests.
# The rules assume one `job` (in one `namespace`) per cluster, or per set of replicas behind one
# address.
groups:
  - name: tollgate-objective
    # The SLO: 99.9% of requests get a decision within 10 ms and before the caller's deadline.
    rules:
      - record: tollgate:requests:rate5m
        expr: |
          sum by (namespace, job) (
            rate(tollgate_answer_seconds_count{api!="edge"}[5m])
            or rate(tollgate_authorizations_total{api=~"edge|ext_proc|forward_auth"}[5m])
          )
      # A request that misses the SLO in two ways, such as slow and failed, is counted twice.
      - record: tollgate:bad_requests:rate5m
        expr: |
          sum by (namespace, job) (rate(tollgate_answer_seconds_count{api!="edge"}[5m]))
          - sum by (namespace, job) (rate(tollgate_answer_seconds_bucket{api!="edge", le="0.01"}[5m]))
          + sum by (namespace, job) (
            rate(tollgate_late_answers_total[5m])
            or rate(tollgate_decision_errors_total{reason=~"ledger_full|not_loaded|overloaded|no_leader|timed_out|removed"}[5m])
            or rate(tollgate_authorizations_total{result=~"unavailable|internal"}[5m])
          )
      - alert: TollgateErrorBudgetBurnFast
        expr: |
          sum_over_time(tollgate:bad_requests:rate5m[1h]) / sum_over_time(tollgate:requests:rate5m[1h]) > 0.0144
          and tollgate:bad_requests:rate5m / tollgate:requests:rate5m > 0.0144
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the decisions of {{ $labels.job }} failed or were slow in the last hour."
          runbook: docs/reference/alerts.md#tollgateerrorbudgetburnfast
      - alert: TollgateErrorBudgetBurnSteady
        expr: |
          sum_over_time(tollgate:bad_requests:rate5m[6h]) / sum_over_time(tollgate:requests:rate5m[6h]) > 0.006
          and sum_over_time(tollgate:bad_requests:rate5m[30m]) / sum_over_time(tollgate:requests:rate5m[30m]) > 0.006
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the decisions of {{ $labels.job }} failed or were slow in the last six hours."
          runbook: docs/reference/alerts.md#tollgateerrorbudgetburnsteady
      - alert: TollgateErrorBudgetBurnSlow
        expr: |
          sum_over_time(tollgate:bad_requests:rate5m[3d]) / sum_over_time(tollgate:requests:rate5m[3d]) > 0.001
          and sum_over_time(tollgate:bad_requests:rate5m[6h]) / sum_over_time(tollgate:requests:rate5m[6h]) > 0.001
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the decisions of {{ $labels.job }} failed or were slow in the last three days."
          runbook: docs/reference/alerts.md#tollgateerrorbudgetburnslow
      - alert: TollgateFailingOpen
        expr: |
          sum by (namespace, job) (
            rate(tollgate_late_answers_total[5m]) or rate(tollgate_unavailable_answers_total{answer="allow"}[5m])
          ) / tollgate:requests:rate5m > 0.001
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} may have been allowed without a rate-limit check."
          runbook: docs/reference/alerts.md#tollgatefailingopen

  - name: tollgate-cluster
    rules:
      - alert: TollgateNoLeader
        expr: max by (namespace, job, group) (tollgate_raft_has_leader) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Raft group {{ $labels.group }} of {{ $labels.job }} has no leader."
          runbook: docs/reference/alerts.md#tollgatenoleader
      # Uses the view of the member that reaches the most peers. If the members that are up
      # outnumber those that are down by at most two, one more failure loses the quorum.
      - alert: TollgateQuorumAtRisk
        expr: |
          min by (namespace, job) (tollgate_cluster_members{state="down"}) > 0
          and (
            max by (namespace, job) (tollgate_cluster_failures_tolerated) == 0
            or max by (namespace, job) (tollgate_cluster_members{state="up"})
              - min by (namespace, job) (tollgate_cluster_members{state="down"}) < 3
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has members down, and its quorum is lost or will be lost if one more fails."
          runbook: docs/reference/alerts.md#tollgatequorumatrisk
      - alert: TollgateMemberDown
        expr: max by (namespace, job) (tollgate_cluster_members{state="down"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A member of {{ $labels.job }} has been unreachable from another member for 15 minutes."
          runbook: docs/reference/alerts.md#tollgatememberdown
      - alert: TollgateClockSkew
        expr: |
          max by (namespace, job) (tollgate_time_seconds - timestamp(tollgate_time_seconds))
          - min by (namespace, job) (tollgate_time_seconds - timestamp(tollgate_time_seconds)) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks on the nodes of {{ $labels.job }} differ by {{ $value | humanizeDuration }}."
          runbook: docs/reference/alerts.md#tollgateclockskew
      - alert: TollgateLocalLedgerReplicated
        expr: count by (namespace, job) (tollgate_ledger_info{kind="local"}) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} run as single nodes and share no counters, so each allows the full quota."
          runbook: docs/reference/alerts.md#tollgatelocalledgerreplicated

  - name: tollgate-node
    rules:
      - alert: TollgateConfigRejected
        expr: tollgate_config_last_reload_success == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected its latest configuration."
          runbook: docs/reference/alerts.md#tollgateconfigrejected
      # Excludes standalone edges, which have no counter store and may use different files.
      - alert: TollgateConfigDiverged
        expr: |
          count by (namespace, job) (
            count_values by (namespace, job) ("hash", tollgate_config_hash and ignoring (kind) tollgate_ledger_info)
          ) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} are running {{ $value }} different configurations."
          runbook: docs/reference/alerts.md#tollgateconfigdiverged
      - alert: TollgateXdsDisconnected
        expr: tollgate_xds_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is disconnected from its xDS server."
          runbook: docs/reference/alerts.md#tollgatexdsdisconnected
      - alert: TollgateLedgerNearFull
        expr: |
          tollgate_ledger_keys / tollgate_ledger_keys_max > 0.85
          or tollgate_ledger_bytes / tollgate_ledger_bytes_max > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The counter store of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          runbook: docs/reference/alerts.md#tollgateledgernearfull
      - alert: TollgateDurableCountersNearFull
        expr: tollgate_durable_counters / tollgate_durable_counters_max > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its maximum of durable counters."
          runbook: docs/reference/alerts.md#tollgatedurablecountersnearfull
      - alert: TollgateWebhookFailing
        expr: |
          sum by (namespace, job, webhook) (increase(tollgate_webhook_attempts_total{result="failed"}[15m])) > 0
          and sum by (namespace, job, webhook) (increase(tollgate_webhook_attempts_total{result="delivered"}[15m])) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} cannot deliver events to the webhook {{ $labels.webhook }}."
          runbook: docs/reference/alerts.md#tollgatewebhookfailing
      - alert: TollgateLiveKeyEvicted
        expr: sum by (namespace, job) (increase(tollgate_ledger_evicted_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} evicted active counters from a full counter store, so some clients may exceed their quotas."
          runbook: docs/reference/alerts.md#tollgatelivekeyevicted
      - alert: TollgateCertificateExpiring
        expr: tollgate_tls_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/reference/alerts.md#tollgatecertificateexpiring
      - alert: TollgateAcmeFailing
        expr: |-
          tollgate_acme_failures > 0
          or tollgate_acme_hosts_missing > 0
          or time() - tollgate_acme_renewal_timestamp_seconds > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot obtain or renew its certificate from the ACME CA."
          runbook: docs/reference/alerts.md#tollgateacmefailing
      - alert: TollgateTelemetryDropping
        expr: rate(tollgate_telemetry_dropped_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping telemetry ({{ $labels.kind }})."
          runbook: docs/reference/alerts.md#tollgatetelemetrydropping

  - name: tollgate-traffic
    rules:
      - alert: TollgateDenialSpike
        expr: |
          sum by (namespace, job) (rate(tollgate_limit_hits_total{outcome="over"}[5m])) > 10
          and sum by (namespace, job) (rate(tollgate_limit_hits_total{outcome="over"}[5m]))
            > 5 * sum by (namespace, job) (rate(tollgate_limit_hits_total{outcome="over"}[1h] offset 1d))
        for: 5m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} is denying {{ $value | humanize }} hits per second, more than five times the rate at this time yesterday."
          runbook: docs/reference/alerts.md#tollgatedenialspike
      - alert: TollgateCanaryAborted
        expr: sum by (namespace, job, rollout) (increase(tollgate_rollout_verdicts_total{verdict="roll_back"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The rollout {{ $labels.rollout }} was rolled back."
          runbook: docs/reference/alerts.md#tollgatecanaryaborted
      # While an upstream keeps failing, its circuit breaker alternates between open and half-open.
      # A circuit breaker that stays half-open is only waiting for a request.
      - alert: TollgateBreakerOpenLong
        expr: |
          max by (namespace, job, service) (max_over_time(tollgate_edge_servers{state="open"}[2m])) > 0
          or max by (namespace, job, service) (max_over_time(tollgate_edge_breaker_state[2m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A circuit breaker of upstream {{ $labels.service }} has been opening repeatedly for 10 minutes."
          runbook: docs/reference/alerts.md#tollgatebreakeropenlong
