{{/* Short enough for the suffixes of a StatefulSet's pods and revisions. */}}
{{- define "tollgate.fullname" -}}
{{- $name := ternary .Release.Name (printf "%s-tollgate" .Release.Name) (contains "tollgate" .Release.Name) -}}
{{- if gt (len $name) 50 -}}
{{- $name = printf "%s-%s" (trunc 43 $name) (sha256sum $name | trunc 6) -}}
{{- end -}}
{{- default $name .Values.fullnameOverride -}}
{{- end -}}

{{- define "tollgate.secretName" -}}
{{- default (printf "%s-cluster" (include "tollgate.fullname" .)) .Values.secret.existingSecret -}}
{{- end -}}

{{- define "tollgate.image" -}}
{{- with .Values.image -}}
{{- .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ default $.Chart.AppVersion .tag }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The number of nodes that run. */}}
{{- define "tollgate.replicas" -}}
{{- ternary .Values.replicas 1 (eq .Values.mode "cluster") -}}
{{- end -}}

{{/* Takes the root and a component's suffix, which is empty for the nodes. */}}
{{- define "tollgate.selector" -}}
{{- $root := index . 0 -}}
app.kubernetes.io/name: tollgate{{ index . 1 }}
{{- if or (index . 1) (not $root.Values.omitInstanceLabel) }}
app.kubernetes.io/instance: {{ $root.Release.Name | quote }}
{{- end -}}
{{- end -}}

{{/* Takes the same, and optionally further labels. The selector's labels win. */}}
{{- define "tollgate.labels" -}}
{{- $extra := ternary (last .) dict (eq (len .) 3) -}}
{{- merge (include "tollgate.selector" . | fromYaml) $extra (index . 0).Values.commonLabels | toYaml -}}
{{- end -}}

{{/* Takes the root, the name's suffix, the component's suffix, and optionally further labels. */}}
{{- define "tollgate.metadata" -}}
{{- $root := index . 0 -}}
name: {{ include "tollgate.fullname" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "tollgate.labels" (prepend (slice . 2) $root) | nindent 2 }}
{{- end -}}

{{/* The selector of the callers' Services. A second single node would allow each limit again. */}}
{{- define "tollgate.servingSelector" -}}
{{ include "tollgate.selector" (list . "") }}
{{- if eq .Values.mode "single" }}
statefulset.kubernetes.io/pod-name: {{ include "tollgate.fullname" . }}-0
{{- end -}}
{{- end -}}

{{- define "tollgate.callerPorts" -}}
{{- $tls := not (empty .Values.tls.secretName) -}}
- {name: decide, port: 8081, targetPort: decide, appProtocol: {{ ternary "https" "kubernetes.io/h2c" $tls }}}
- {name: http, port: 8080, targetPort: http, appProtocol: {{ ternary "https" "http" $tls }}}
{{- end -}}

{{/* What the specs of all pods share. */}}
{{- define "tollgate.pod" -}}
# Service links would add TOLLGATE_* variables that look like Tollgate's own settings.
enableServiceLinks: false
securityContext:
  {{- $context := .Values.podSecurityContext }}
  {{- ternary (omit $context "runAsUser" "runAsGroup" "fsGroup") $context .Values.omitUserIds | toYaml | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "tollgate.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}

{{/* What all containers of Tollgate's image share. */}}
{{- define "tollgate.container" -}}
image: {{ include "tollgate.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  {{- include "tollgate.securityContext" . | nindent 2 }}
{{- end -}}

{{/* Takes a process's configuration. */}}
{{- define "tollgate.probes" -}}
{{- $scheme := ternary ", scheme: HTTPS" "" (not (empty (dig "listeners" "admin" "tls" "cert" "" .))) -}}
# No probe checks for a quorum. Without a quorum, Tollgate still responds according to
# `on_unavailable`, and restarting it would not help.
startupProbe:
  httpGet: {path: /livez, port: admin{{ $scheme }}}
  periodSeconds: 1
  failureThreshold: 60
readinessProbe:
  httpGet: {path: /readyz, port: admin{{ $scheme }}}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 2
livenessProbe:
  httpGet: {path: /livez, port: admin{{ $scheme }}}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 3
{{- end -}}

{{/* As JSON. `helm upgrade --reuse-values` from an older chart lacks the value. */}}
{{- define "tollgate.clusterKeys" -}}
{{- .Values.secret.clusterKeys | default (list "cluster.secret") | toJson -}}
{{- end -}}

{{/* The Secrets that a node mounts below /run/secrets, by directory. */}}
{{- define "tollgate.nodeSecrets" -}}
{{- if or (eq .Values.mode "cluster") .Values.secret.pepper }}
tollgate: {secretName: {{ include "tollgate.secretName" . | quote }}}
{{- end }}
{{- with .Values.tls.secretName }}
tls: {secretName: {{ quote . }}}
{{- end }}
{{- with .Values.tls.peerSecretName }}
peer-tls: {secretName: {{ quote . }}}
{{- end }}
{{- end -}}

{{/* Likewise for an edge, which gets neither the pepper nor the nodes' private keys. */}}
{{- define "tollgate.edgeSecrets" -}}
{{- if .Values.edge.tokenSecretName }}
edge-token: {secretName: {{ quote .Values.edge.tokenSecretName }}}
{{- else if eq .Values.mode "cluster" }}
cluster:
  secretName: {{ include "tollgate.secretName" . | quote }}
  items:
    {{- range include "tollgate.clusterKeys" . | fromJsonArray }}
    - {key: {{ quote . }}, path: {{ quote . }}}
    {{- end }}
{{- end }}
{{- with .Values.tls.secretName }}
ca: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- with .Values.edge.tlsSecretName }}
edge-tls: {secretName: {{ quote . }}}
{{- end }}
{{- end -}}

{{/* Takes the root and the name of one of the two templates above. */}}
{{- define "tollgate.volumeMounts" -}}
{{- $root := index . 0 -}}
- {name: run, mountPath: /run/tollgate}
- {name: config, mountPath: /etc/tollgate, readOnly: true}
{{- range $name, $_ := include (index . 1) $root | fromYaml }}
- {name: {{ trimPrefix "tollgate-" (printf "%s-secret" $name) }}, mountPath: /run/secrets/{{ $name }}, readOnly: true}
{{- end }}
{{- with $root.Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Takes the same, and the suffix of the ConfigMap's name. */}}
{{- define "tollgate.volumes" -}}
{{- $root := index . 0 -}}
- {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
- {name: config, configMap: {name: {{ include "tollgate.fullname" $root }}{{ index . 2 }}}}
{{- range $name, $secret := include (index . 1) $root | fromYaml }}
- {name: {{ trimPrefix "tollgate-" (printf "%s-secret" $name) }}, secret: {{ set $secret "defaultMode" 0440 | toJson }}}
{{- end }}
{{- with $root.Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Not empty if a Job marks the release as one that has had data. `helm upgrade --reuse-values` from
an older chart lacks the value. */}}
{{- define "tollgate.hasMark" -}}
{{- if and .Values.persistence.enabled (dig "mark" true .Values.persistence) }}true{{ end -}}
{{- end -}}

{{/* A member's zone, which applies with `cluster.replicas`. */}}
{{- define "tollgate.zone" -}}
- name: TOLLGATE_ZONE
  {{- if eq .Values.failureDomain "zone" }}
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
  {{- else }}
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
  {{- end }}
{{- end -}}
