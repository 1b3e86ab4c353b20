# Nodes reload limits and routes when Kubernetes updates the file in the pods, which takes up to
# 90 s. Changes to `listeners`, `cluster` and `telemetry` need a restart of the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tollgate.metadata" (list . "" "") | nindent 2 }}
data:
  {{- include "tollgate.configData" (list . "tollgate.nodeConfig") | nindent 2 }}
