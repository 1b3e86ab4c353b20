{{- if .Values.test.enabled -}}
{{- $name := include "tollgate.fullname" . -}}
{{- $listeners := (include "tollgate.nodeConfig" . | fromYaml).listeners -}}
{{- $admin := ternary "https" "http" (not (empty (dig "admin" "tls" "cert" "" $listeners))) -}}
apiVersion: v1
kind: Pod
metadata:
  {{- include "tollgate.metadata" (list . "-test" "-test" (dict "sidecar.istio.io/inject" "false")) | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
    linkerd.io/inject: disabled
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "tollgate.pod" . | nindent 2 }}
  containers:
    - name: test
      image: {{ .Values.test.image | quote }}
      securityContext:
        {{- include "tollgate.securityContext" . | nindent 8 }}
      resources:
        {{- include "tollgate.jobResources" . | nindent 8 }}
      env:
        {{- /* `helm upgrade --reuse-values` from an older chart lacks the value. */}}
        - {name: WAIT_SECONDS, value: {{ dig "waitSeconds" 150 .Values.test | int | quote }}}
        - {name: MODE, value: {{ .Values.mode }}}
        - {name: NODES, value: "{{ range until (int (include "tollgate.replicas" .)) }} {{ $name }}-{{ . }}{{ end }}"}
        - {name: NODE_SCHEME, value: {{ $admin }}}
        - {name: NODE_SHA256, value: {{ include "tollgate.configChecksum" (list . "tollgate.nodeConfig") | quote }}}
        {{- if and .Values.edge.enabled (or .Values.edge.autoscaling.enabled (int .Values.edge.replicas)) }}
        - {name: NAMESPACE, value: {{ .Release.Namespace | quote }}}
        - {name: EDGES, value: {{ $name }}-edge-metrics}
        - {name: EDGE_SHA256, value: {{ include "tollgate.configChecksum" (list . "tollgate.edgeConfig") | quote }}}
        {{- end }}
        {{- /* BusyBox's TLS client lacks the cipher suites of most certificates. */}}
        {{- if not (dig "http" "tls" "cert" "" $listeners) }}
        - {name: API_URL, value: "http://{{ $name }}-api:8080/healthcheck"}
        {{- end }}
      command: [sh, -c]
      args:
        - |
          {{- .Files.Get "files/test.sh" | trim | nindent 10 }}
{{- end }}
