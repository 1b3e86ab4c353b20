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
      command: [sh, -ec]
      args:
        - |
          get() { timeout 5 wget -q -O - "$1"; }
          for node in{{ range until (int (include "tollgate.replicas" .)) }} {{ $name }}-{{ . }}{{ end }}; do
            echo "Is $node ready?"
            get {{ $admin }}://$node:6070/readyz
            {{- if eq .Values.mode "cluster" }}
            echo "Does $node know a leader of every group?"
            leaders=$(get {{ $admin }}://$node:6070/metrics | grep '^tollgate_raft_has_leader')
            if echo "$leaders" | grep ' 0$'; then exit 1; fi
            echo OK
            {{- end }}
          done
          {{- /* BusyBox's TLS client lacks the cipher suites of most certificates. */}}
          {{- if not (dig "http" "tls" "cert" "" $listeners) }}
          echo "Does {{ $name }}-api respond?"
          get http://{{ $name }}-api:8080/healthcheck
          {{- end }}
{{- end }}
