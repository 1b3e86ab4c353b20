{{/* Fails on values that would have no effect, or would break the chart's wiring. */}}
{{- define "tollgate.validate" -}}
{{- $replicas := int .Values.replicas -}}
{{- $copies := int (dig "cluster" "replicas" 0 .Values.config) -}}
{{- if and (eq .Values.mode "cluster") (or (lt $replicas 3) (gt $replicas 15)) -}}
{{- fail (printf "`replicas` must be 3 to 15, found %d; for one node, install with `mode: single`" $replicas) -}}
{{- end -}}
{{- if and (eq .Values.mode "cluster") (gt $replicas 5) (not $copies) -}}
{{- fail (printf "`replicas` must be at most 5 while every member stores every counter, found %d; to spread the counters, set `config.cluster.replicas: 3`" $replicas) -}}
{{- end -}}
{{- if and (eq .Values.mode "cluster") (lt $replicas $copies) -}}
{{- fail (printf "`config.cluster.replicas: %d` needs as many members, but `replicas` is %d" $copies $replicas) -}}
{{- end -}}
{{- if eq .Values.mode "single" -}}
{{- if not (has $replicas (list 1 3)) -}}
{{- fail (printf "`replicas: %d` needs `mode: cluster`" $replicas) -}}
{{- end -}}
{{- if or .Values.tls.peerSecretName .Values.config.cluster -}}
{{- fail "`tls.peerSecretName` and `config.cluster` need `mode: cluster`" -}}
{{- end -}}
{{- if and .Values.edge.enabled (not .Values.edge.tokenSecretName) (not (dig "listeners" "grpc" "anonymous" true .Values.config)) -}}
{{- fail "the edges of a single node with `anonymous: false` need `edge.tokenSecretName`; install without edges first, and create their token" -}}
{{- end -}}
{{- end -}}
{{- $edgesLackSecret := and .Values.edge.enabled (or .Values.edge.tokenSecretName (eq .Values.mode "single")) -}}
{{- if and (or .Values.agent.namespaces $edgesLackSecret) (not .Values.tls.secretName) (not .Values.tls.plaintext) -}}
{{- fail "agents, and edges without the cluster's secret, would send tokens and your clients' credentials to the nodes unencrypted; to encrypt them, set `tls.secretName`; if the network does that, as a service mesh does, set `tls.plaintext: true`" -}}
{{- end -}}
{{- if and (not .Values.edge.enabled) (dig "listeners" "edge" nil .Values.config) -}}
{{- fail "`config.listeners.edge` needs `edge.enabled: true`" -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" (include "tollgate.fullname" .)) -}}
{{- fail (printf "the release's name `%s` cannot name a Service; begin it with a letter and use no dots, or set `fullnameOverride`" .Release.Name) -}}
{{- end -}}
{{- if hasKey .Values.files "tollgate.yaml" -}}
{{- fail "`files` cannot have tollgate.yaml; put its content into `config`" -}}
{{- end -}}
{{- range $name, $_ := .Values.files -}}
{{- if not (regexMatch "^[-._a-zA-Z0-9]+$" $name) -}}
{{- fail (printf "`files` cannot have `%s`: a ConfigMap has no directories, and its names have only letters, digits, `-`, `_` and `.`" $name) -}}
{{- end -}}
{{- end -}}
{{- $owned := list "node.data_dir" "cluster.node" "cluster.members" "cluster.auto_join.address" "cluster.secret" "cluster.listen" "cluster.data_dir" "cluster.zone" "listeners.grpc.address" "listeners.grpc.socket" "listeners.http.address" "listeners.admin.address" "listeners.edge.address" "listeners.edge.decision_service" "upstreams.tollgate-nodes" "agent.nodes" "agent.admin.address" -}}
{{- range $path := $owned -}}
{{- $value := $.Values.config -}}
{{- range splitList "." $path -}}
{{- $value = ternary $value dict (kindIs "map" $value) | pluck . | first -}}
{{- end -}}
{{- if not (kindIs "invalid" $value) -}}
{{- fail (printf "the chart sets `config.%s`; remove it from your values" $path) -}}
{{- end -}}
{{- end -}}
{{- include "tollgate.validateCallers" . -}}
{{- end -}}

{{/* The chart admits labelled pods without credentials. Without the NetworkPolicy, or with money at
stake, the values must say who may call. */}}
{{- define "tollgate.validateCallers" -}}
{{- $risk := ternary "" "every pod could spend any client's quota without the NetworkPolicy" .Values.networkPolicy.enabled -}}
{{- $limits := deepCopy (.Values.config.limits | default dict) -}}
{{- range ternary .Values.files dict (not (empty .Values.config.include)) -}}
{{- $more := (fromYaml .).limits -}}
{{- if kindIs "map" $more }}{{ $limits = merge $limits $more }}{{ end -}}
{{- end -}}
{{- range $name, $limit := $limits -}}
{{- if and (kindIs "map" $limit) (or $limit.metered (eq (toString $limit.window) "never")) -}}
{{- $risk = printf "anonymous callers could spend the billed limit `%s`" $name -}}
{{- end -}}
{{- end -}}
{{- $lines := list -}}
{{- range list "grpc" "http" -}}
{{- $own := dig "listeners" . dict $.Values.config -}}
{{- if not (or (hasKey $own "anonymous") $own.allow_from (dig "tls" "client_ca" "" $own)) -}}
{{- $lines = append $lines (printf "`config.listeners.%s.anonymous`" .) -}}
{{- end -}}
{{- end -}}
{{- if and $risk $lines -}}
{{- fail (printf "%s; set %s to `false` and give your callers tokens, or to `true` to serve them without" $risk (join " and " $lines)) -}}
{{- end -}}
{{- end -}}

{{/* One warning per line. These are not errors, because an overlay may turn a feature off. */}}
{{- define "tollgate.warnings" -}}
{{- with .Values.edge }}
{{- if and (not .enabled) (or .autoscaling.enabled .tlsSecretName .tokenSecretName .podAnnotations .podLabels .affinity .service.annotations (ne .service.type "ClusterIP") (ne (int .replicas) 2)) }}
the values under `edge` have no effect without `edge.enabled: true`
{{- end }}
{{- end }}
{{- if and .Values.config.agent (not .Values.agent.namespaces) }}
`config.agent` has no effect without `agent.namespaces`
{{- end }}
{{- if and .Values.persistence.storageClass (not .Values.persistence.enabled) }}
`persistence.storageClass` has no effect without `persistence.enabled: true`
{{- end }}
{{- if and (ne .Values.failureDomain "machine") (not (dig "cluster" "replicas" 0 .Values.config)) }}
`failureDomain` has no effect without `config.cluster.replicas`
{{- end }}
{{- $node := .Values.config.node | default dict }}
{{- $delay := $node.shutdown_delay | default "5s" | toString }}
{{- /* Helm can parse a duration only by adding it to a date. */}}
{{- $start := toDate "2006" "2000" }}
{{- $drain := $node.drain_timeout | default "10s" | toString }}
{{- $end := $start | dateModify (replace "min" "m" $delay) | dateModify ($drain | replace "min" "m" | replace "1d" "24h") }}
{{- $needed := sub (unixEpoch $end) (unixEpoch $start) | add 20 }}
{{- if lt (int .Values.terminationGracePeriodSeconds) $needed }}
with a `shutdown_delay` of {{ $delay }} and a `drain_timeout` of {{ $drain }}, Kubernetes may kill pods that have requests in flight; set `terminationGracePeriodSeconds` to at least {{ $needed }}
{{- end }}
{{- end -}}

{{/* Whether the chart adds the limit `example`. */}}
{{- define "tollgate.hasExample" -}}
{{- with .Values.config }}{{ if not (or .limits .include .ratelimit_files (dig "ratelimit" "xds" false .)) }}true{{ end }}{{ else }}true{{ end -}}
{{- end -}}

{{/* `config` with the defaults of every process. */}}
{{- define "tollgate.baseConfig" -}}
{{- include "tollgate.validate" . -}}
{{- $defaults := dict "telemetry" (dict "log_format" "json") -}}
{{- if include "tollgate.hasExample" . -}}
{{- $_ := set $defaults "limits" (fromYaml "example: {by: [user], limit: 2, window: 1m, algorithm: sliding_window}") -}}
{{- end -}}
{{- mergeOverwrite $defaults (deepCopy .Values.config) | toYaml -}}
{{- end -}}

{{/* The gRPC addresses of the nodes' own Services, as a YAML list. */}}
{{- define "tollgate.nodeAddresses" -}}
{{- range until (int (include "tollgate.replicas" .)) }}
- {{ if and $.Values.tls.plaintext (not $.Values.tls.secretName) }}http://{{ end }}{{ include "tollgate.fullname" $ }}-{{ . }}.{{ $.Release.Namespace }}.svc:8081
{{- end }}
{{- end -}}

{{/* The first three pods bootstrap the cluster; further pods join it. */}}
{{- define "tollgate.members" -}}
{{- range until 3 }}
{{ include "tollgate.fullname" $ }}-{{ . }}: {address: "{{ include "tollgate.fullname" $ }}-{{ . }}:7600"}
{{- end }}
{{- end -}}

{{/* The value of `cluster.secret`. Takes the root and a directory below /run/secrets. */}}
{{- define "tollgate.clusterSecret" -}}
{{- $files := list -}}
{{- range include "tollgate.clusterKeys" (index . 0) | fromJsonArray -}}
{{- $files = append $files (printf "${file:/run/secrets/%s/%s}" (index $ 1) .) -}}
{{- end -}}
{{- ternary (first $files) $files (eq (len $files) 1) | toJson -}}
{{- end -}}

{{- define "tollgate.nodeDefaults" -}}
listeners:
  admin:
    address: "[::]:6070"
    {{- if eq .Values.mode "single" }}
    tokens_file: /var/lib/tollgate/tokens.json
    {{- end }}
  {{- range $name, $port := dict "grpc" 8081 "http" 8080 }}
  {{ $name }}:
    address: "[::]:{{ $port }}"
    allow_from: [127.0.0.1, "::1", 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
    {{- if $.Values.tls.secretName }}
    tls: {cert: /run/secrets/tls/tls.crt, key: /run/secrets/tls/tls.key}
    {{- end }}
  {{- end }}
{{- if .Values.secret.pepper }}
authorization: {api_keys: {peppers: ["${file:/run/secrets/tollgate/pepper}"]}}
{{- end }}
{{- if eq .Values.mode "single" }}
node: {data_dir: /var/lib/tollgate/single}
{{- else }}
cluster:
  members:
    {{- include "tollgate.members" . | nindent 4 }}
  auto_join: {address: "{name}:7600"}
  secret: {{ include "tollgate.clusterSecret" (list . "tollgate") }}
  durability: os
  data_dir: /var/lib/tollgate
  {{- if .Values.tls.peerSecretName }}
  tls: {cert: /run/secrets/peer-tls/tls.crt, key: /run/secrets/peer-tls/tls.key, ca: /run/secrets/peer-tls/ca.crt}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "tollgate.nodeConfig" -}}
{{- $config := mergeOverwrite (include "tollgate.nodeDefaults" . | fromYaml) (include "tollgate.baseConfig" . | fromYaml) -}}
{{- $_ := unset $config.listeners "edge" -}}
{{- omit $config "agent" | toYaml -}}
{{- end -}}

{{/* What edges and agents take from `config`. They store no keys and send no webhooks. */}}
{{- define "tollgate.callerConfig" -}}
{{- $config := omit (include "tollgate.baseConfig" . | fromYaml) "cluster" "listeners" "counter_store" "webhooks" "agent" -}}
{{- $_ := unset (dig "authorization" "api_keys" dict $config) "peppers" -}}
{{- toYaml $config -}}
{{- end -}}

{{- define "tollgate.edgeDefaults" -}}
listeners:
  grpc: {address: "off"}
  http: {address: "off"}
  admin: {address: "[::]:6070"}
  edge:
    decision_service: tollgate-nodes
    {{- if .Values.edge.tokenSecretName }}
    decision_token: "${file:/run/secrets/edge-token/token}"
    {{- end }}
    {{- if .Values.edge.tlsSecretName }}
    address: "[::]:8443"
    tls: {cert: /run/secrets/edge-tls/tls.crt, key: /run/secrets/edge-tls/tls.key}
    additional_addresses:
      - address: "[::]:8000"
        redirect_to_https: true
        https_port: 443
        proxy_protocol: {{ dig "listeners" "edge" "proxy_protocol" false .Values.config }}
    {{- else }}
    address: "[::]:8000"
    {{- end }}
upstreams:
  tollgate-nodes:
    protocol: http2
    timeout: 2s
    endpoints:
      {{- include "tollgate.nodeAddresses" . | nindent 6 }}
    {{- if .Values.tls.secretName }}
    tls: {ca: /run/secrets/ca/ca.crt, server_name: {{ include "tollgate.fullname" . }}-api.{{ .Release.Namespace }}.svc}
    {{- end }}
{{- if and (eq .Values.mode "cluster") (not .Values.edge.tokenSecretName) }}
cluster:
  members:
    {{- include "tollgate.members" . | nindent 4 }}
  secret: {{ include "tollgate.clusterSecret" (list . "cluster") }}
  # An edge stores nothing, but its limits are validated against the cluster's settings.
  durability: os
  data_dir: /var/lib/tollgate
{{- end }}
{{- end -}}

{{- define "tollgate.edgeConfig" -}}
{{- $own := dict "listeners" (pick (.Values.config.listeners | default dict | deepCopy) "edge") -}}
{{- mergeOverwrite (include "tollgate.edgeDefaults" . | fromYaml) (include "tollgate.callerConfig" . | fromYaml) $own | toYaml -}}
{{- end -}}

{{- define "tollgate.agentDefaults" -}}
agent:
  nodes:
    {{- include "tollgate.nodeAddresses" . | nindent 4 }}
  token: "${file:/run/secrets/tollgate/token}"
  admin: {address: "[::]:6070"}
  {{- if .Values.tls.secretName }}
  tls: {ca: /run/secrets/tollgate/ca.crt, server_name: {{ include "tollgate.fullname" . }}-api.{{ .Release.Namespace }}.svc}
  {{- end }}
{{- end -}}

{{/* Kubernetes stops a sidecar after the main container, so it needs no shutdown delay. */}}
{{- define "tollgate.agentConfig" -}}
{{- $own := merge (dict "node" (dict "shutdown_delay" "0s")) (pick (deepCopy .Values.config) "agent") -}}
{{- mergeOverwrite (include "tollgate.agentDefaults" . | fromYaml) (include "tollgate.callerConfig" . | fromYaml) $own | toYaml -}}
{{- end -}}

{{/* tollgate.yaml without its final newline. Takes the root and the name of a configuration's template. */}}
{{- define "tollgate.configFile" -}}
{{- $root := index . 0 -}}
{{- with $root.Values.files -}}
# For `helm test`, a checksum of the other files: {{ toJson . | sha256sum }}
{{ end -}}
{{- include (index . 1) $root | trimAll "\n" -}}
{{- end -}}

{{/* The SHA-256 of that file in a pod. Takes the same. */}}
{{- define "tollgate.configChecksum" -}}
{{- printf "%s\n" (include "tollgate.configFile" .) | sha256sum -}}
{{- end -}}

{{/* A ConfigMap's data. Takes the same. */}}
{{- define "tollgate.configData" -}}
{{- $root := index . 0 -}}
tollgate.yaml: |
  {{- include "tollgate.configFile" . | nindent 2 }}
{{- with $root.Values.files }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* A pod's annotations. Takes the root, the process's configuration and the user's annotations. */}}
{{- define "tollgate.podAnnotations" -}}
{{- $annotations := deepCopy (index . 2) -}}
{{- if (index . 0).Values.restartOnChange -}}
{{- $config := index . 1 -}}
{{- $settings := pick $config "node" "listeners" "bounds" "cluster" "counter_store" "telemetry" -}}
{{- if $settings.cluster -}}
{{- $_ := set $settings "cluster" (omit $settings.cluster "replicas" "replace_after") -}}
{{- $_ = set $settings "counter_store" (omit ($settings.counter_store | default dict) "max_counters" "max_size") -}}
{{- end -}}
{{- $_ := set $settings "xds" (dig "ratelimit" "xds" false $config) -}}
{{- $_ := set $annotations "checksum/settings" (toJson $settings | sha256sum) -}}
{{- end -}}
{{- with $annotations }}{{ dict "annotations" . | toYaml }}{{ end -}}
{{- end -}}
