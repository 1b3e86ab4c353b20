# The stable address for callers. It reaches a ready node, whatever DNS has cached.
apiVersion: v1
kind: Service
metadata:
  {{- include "tollgate.metadata" (list . "-api" "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    {{- include "tollgate.servingSelector" . | nindent 4 }}
  ports:
    {{- include "tollgate.callerPorts" . | nindent 4 }}
---
# Resolves to all ready pods. DNS caches keep a deleted pod's address, so only callers that check
# each node's health can use this name.
apiVersion: v1
kind: Service
metadata:
  {{- include "tollgate.metadata" (list . "" "") | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "tollgate.servingSelector" . | nindent 4 }}
  ports:
    {{- include "tollgate.callerPorts" . | nindent 4 }}
---
# The StatefulSet's own Service, which gives each pod a DNS name.
apiVersion: v1
kind: Service
metadata:
  {{- include "tollgate.metadata" (list . "-peers" "") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "tollgate.selector" (list . "") | nindent 4 }}
  ports:
    - {name: peer, port: 7600, targetPort: peer}
---
# For Prometheus, which must also scrape a node that is not ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "tollgate.metadata" (list . "-metrics" "" (dict "tollgate-job" (include "tollgate.fullname" .))) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "tollgate.selector" (list . "") | nindent 4 }}
  ports:
    - {name: admin, port: 6070, targetPort: admin}
{{- range until (ternary 15 1 (eq .Values.mode "cluster")) }}
---
{{- if eq . 0 }}
# Each possible member has an address that outlives its pod, for the other members and for callers
# that check each node's health. Members must reach each other before any of them is ready. The
# Services do not follow `replicas`, because a member that leaves needs its address until it is gone.
{{- end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "tollgate.metadata" (list $ (printf "-%d" .) "") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "tollgate.fullname" $ }}-{{ . }}
  ports:
    {{- include "tollgate.callerPorts" $ | nindent 4 }}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
{{- end }}
