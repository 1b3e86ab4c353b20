# Generated from the Helm chart by `cargo xtask codegen`. Edit your own copy.
# Allows the eviction of only one member at a time, so that the others keep the quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tollgate
  labels:
    app.kubernetes.io/name: tollgate
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: tollgate
