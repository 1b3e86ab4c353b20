# Alerts for Tollgate. docs/alerts.md says what to do about each; alerts_test.yaml tests them.
# One `job` (in one `namespace`) stands for one cluster, or for the replicas behind one address.
groups:
  - name: tollgate-objective
    # The objective: 99.9 % of requests get a decision, in time and within 10 ms.
    rules:
      - record: tollgate:requests:rate5m
        expr: |
          sum by (namespace, job) (
            rate(tollgate_answer_seconds_count{api!="edge"}[5m])
            or rate(tollgate_authorizations_total{api=~"edge|forward_auth"}[5m])
          )
      # A request that is bad in two ways counts twice.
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
          runbook: docs/alerts.md#tollgateerrorbudgetburnfast
      - alert: TollgateErrorBudgetBurnSteady
        expr: |
          sum_over_time(tollgate:bad_requests:rate5m[6h]) / sum_over_time(tollgate:requests:rate5m[6h]) > 0.006
          and sum_over_time(tollgate:bad_requests:rate5m[30m]) / sum_over_time(tollgate:requests:rate5m[30m]) > 0.006
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the decisions of {{ $labels.job }} failed or were slow in the last six hours."
          runbook: docs/alerts.md#tollgateerrorbudgetburnsteady
      - alert: TollgateErrorBudgetBurnSlow
        expr: |
          sum_over_time(tollgate:bad_requests:rate5m[3d]) / sum_over_time(tollgate:requests:rate5m[3d]) > 0.001
          and sum_over_time(tollgate:bad_requests:rate5m[6h]) / sum_over_time(tollgate:requests:rate5m[6h]) > 0.001
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the decisions of {{ $labels.job }} failed or were slow in the last three days."
          runbook: docs/alerts.md#tollgateerrorbudgetburnslow
      - alert: TollgateFailingOpen
        expr: |
          sum by (namespace, job) (
            rate(tollgate_late_answers_total[5m]) or rate(tollgate_unavailable_answers_total{answer="allow"}[5m])
          ) / tollgate:requests:rate5m > 0.001
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests at {{ $labels.job }} may pass without being limited."
          runbook: docs/alerts.md#tollgatefailingopen

  - name: tollgate-cluster
    rules:
      - alert: TollgateNoLeader
        expr: max by (namespace, job, group) (tollgate_raft_has_leader) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} of {{ $labels.job }} has no leader."
          runbook: docs/alerts.md#tollgatenoleader
      # By the member that reaches the most others. With at most two more up than down, the next
      # failure ends the majority.
      - alert: TollgateQuorumAtRisk
        expr: |
          min by (namespace, job) (tollgate_cluster_members{state="down"}) > 0
          and max by (namespace, job) (tollgate_cluster_members{state="up"})
            - min by (namespace, job) (tollgate_cluster_members{state="down"}) < 3
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} cannot lose another member."
          runbook: docs/alerts.md#tollgatequorumatrisk
      - alert: TollgateMemberDown
        expr: max by (namespace, job) (tollgate_cluster_members{state="down"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A member of {{ $labels.job }} has not answered another for 15 minutes."
          runbook: docs/alerts.md#tollgatememberdown
      - alert: TollgateClockSkew
        expr: |
          max by (namespace, job) (tollgate_time_seconds - timestamp(tollgate_time_seconds))
          - min by (namespace, job) (tollgate_time_seconds - timestamp(tollgate_time_seconds)) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.job }} differ by {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#tollgateclockskew
      - alert: TollgateLocalLedgerReplicated
        expr: count by (namespace, job) (tollgate_ledger_info{kind="local"}) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} count alone, and each grants the whole limit."
          runbook: docs/alerts.md#tollgatelocalledgerreplicated

  - name: tollgate-node
    rules:
      - alert: TollgateConfigRejected
        expr: tollgate_config_last_reload_success == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refused its newest configuration."
          runbook: docs/alerts.md#tollgateconfigrejected
      # Standalone edges have no ledger, and may have files of their own.
      - alert: TollgateConfigDiverged
        expr: |
          count by (namespace, job) (
            count_values by (namespace, job) ("hash", tollgate_config_hash and ignoring (kind) tollgate_ledger_info)
          ) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} decide by {{ $value }} different configurations."
          runbook: docs/alerts.md#tollgateconfigdiverged
      - alert: TollgateXdsDisconnected
        expr: tollgate_xds_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to its xDS server."
          runbook: docs/alerts.md#tollgatexdsdisconnected
      - alert: TollgateLedgerNearFull
        expr: |
          tollgate_ledger_keys / tollgate_ledger_keys_max > 0.85
          or tollgate_ledger_bytes / tollgate_ledger_bytes_max > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The ledger of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          runbook: docs/alerts.md#tollgateledgernearfull
      - alert: TollgateLiveKeyEvicted
        expr: sum by (namespace, job) (increase(tollgate_ledger_evicted_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} gave up counters that still counted."
          runbook: docs/alerts.md#tollgatelivekeyevicted
      - alert: TollgateCertificateExpiring
        expr: tollgate_tls_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#tollgatecertificateexpiring
      - alert: TollgateTelemetryDropping
        expr: rate(tollgate_telemetry_dropped_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps losing {{ $labels.kind }}."
          runbook: docs/alerts.md#tollgatetelemetrydropping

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
          summary: "{{ $labels.job }} denies {{ $value | humanize }} hits a second, over five times as many as yesterday."
          runbook: docs/alerts.md#tollgatedenialspike
      - alert: TollgateCanaryAborted
        expr: sum by (namespace, job, rollout) (increase(tollgate_rollout_verdicts_total{verdict="roll_back"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The rollout {{ $labels.rollout }} was rolled back."
          runbook: docs/alerts.md#tollgatecanaryaborted
      # A breaker that keeps failing alternates between open and half open. One that stays half open
      # only waits for a request.
      - alert: TollgateBreakerOpenLong
        expr: |
          max by (namespace, job, service) (max_over_time(tollgate_edge_servers{state="open"}[2m])) > 0
          or max by (namespace, job, service) (max_over_time(tollgate_edge_breaker_state[2m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A circuit breaker of the service {{ $labels.service }} has kept opening for 10 minutes."
          runbook: docs/alerts.md#tollgatebreakeropenlong
