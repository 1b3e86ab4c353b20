{{- if and .Values.podDisruptionBudget.enabled (eq .Values.mode "cluster") -}}
# Allows the eviction of only one member at a time, so that the others keep the quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tollgate.metadata" (list . "" "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "tollgate.selector" (list . "") | nindent 6 }}
{{- end }}
