# Generated from the Helm chart by `cargo xtask codegen`. Edit your own copy.
# Callers need no credentials, so this policy decides who may spend a client's quota.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tollgate
  labels:
    app.kubernetes.io/name: tollgate
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: tollgate
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: decide}, {port: http}]
      from:
        - namespaceSelector: {}
          podSelector:
            matchExpressions:
            - key: tollgate-role
              operator: In
              values:
              - gateway
              - caller
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: tollgate
    # The kubelet's probes need no rule: traffic from the pod's own machine is always allowed.
    - ports: [{port: admin}]
      from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              tollgate-role: monitoring
