{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "tollgate.metadata" (list $ "" "" .labels) | nindent 2 }}
spec:
  # The alerts and dashboards expect one job for a cluster and its edges.
  jobLabel: tollgate-job
  selector:
    matchLabels: {tollgate-job: {{ include "tollgate.fullname" $ }}}
  endpoints:
    - port: admin
      interval: {{ .interval }}
      {{- if dig "listeners" "admin" "tls" "cert" "" $.Values.config }}
      scheme: https
      # Prometheus scrapes pods by IP address, which no certificate names.
      tlsConfig: {insecureSkipVerify: true}
      {{- end }}
    {{- if $.Values.edge.enabled }}
    - port: edge-admin
      interval: {{ .interval }}
    {{- end }}
{{- end }}
{{- end }}
{{- with .Values.metrics.alerts }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "tollgate.metadata" (list $ "" "" .labels) | nindent 2 }}
spec:
  {{- $.Files.Get "files/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.metrics.dashboards }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tollgate.metadata" (list $ "-dashboards" "" .labels) | nindent 2 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{- range $path, $_ := $.Files.Glob "files/*.json" }}
  {{- /* Grafana's sidecar puts all charts' files into one directory. */}}
  tollgate-{{ base $path }}: {{ $.Files.Get $path | fromJson | toJson | quote }}
  {{- end }}
{{- end }}
{{- end }}
