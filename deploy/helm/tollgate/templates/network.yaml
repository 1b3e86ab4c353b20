{{- if .Values.networkPolicy.enabled -}}
# Callers need no credentials, so this policy decides who may spend a client's quota.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "tollgate.metadata" (list . "" "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tollgate.selector" (list . "") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- with .Values.networkPolicy.callers }}
    - ports: [{port: decide}, {port: http}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels:
              {{- include "tollgate.selector" (list . "") | nindent 14 }}
    {{- with .Values.networkPolicy.monitoring }}
    # The kubelet's probes need no rule: traffic from the pod's own machine is always allowed.
    - ports: [{port: admin}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- if .Values.edge.enabled }}
    - ports: [{port: decide}]
      from:
        - podSelector:
            matchLabels:
              {{- include "tollgate.selector" (list . "-edge") | nindent 14 }}
    {{- end }}
    {{- if .Values.test.enabled }}
    - ports: [{port: http}, {port: admin}]
      from:
        - podSelector:
            matchLabels:
              {{- include "tollgate.selector" (list . "-test") | nindent 14 }}
    {{- end }}
{{- if .Values.edge.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "tollgate.metadata" (list . "-edge" "-edge") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tollgate.selector" (list . "-edge") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: http}{{ if .Values.edge.tlsSecretName }}, {port: https}{{ end }}]
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: admin}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- if .Values.test.enabled }}
    - ports: [{port: admin}]
      from:
        - podSelector:
            matchLabels:
              {{- include "tollgate.selector" (list . "-test") | nindent 14 }}
    {{- end }}
{{- end }}
{{- end }}
