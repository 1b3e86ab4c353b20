apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: limited, namespace: tollgate-example}
spec:
  parentRefs: [{name: example}]
  rules:
    - matches: [{path: {value: /limited}}]
      backendRefs: [{name: echo, port: 8080}]
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: BackendTrafficPolicy
metadata: {name: limited, namespace: tollgate-example}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: limited}]
  rateLimit:
    global:
      rules:
        # One counter for each value of the header. Requests without it are not limited.
        - clientSelectors: [{headers: [{name: x-user, type: Distinct}]}]
          limit: {requests: 3, unit: Day}
---
# Port 8080 serves `/json` without credentials, so no pod may reach it. The kubelet's probes need no
# rule: traffic from the pod's own machine is always allowed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: envoy-ratelimit, namespace: envoy-gateway-system}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: envoy-ratelimit}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 8081}]
      from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: envoy, app.kubernetes.io/managed-by: envoy-gateway}
    - ports: [{port: 19001}]
      from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {tollgate-role: monitoring}
