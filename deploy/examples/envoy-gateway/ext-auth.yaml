apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: api, namespace: tollgate-example}
spec:
  parentRefs: [{name: example}]
  rules:
    - matches: [{path: {value: /api}}]
      backendRefs: [{name: echo, port: 8080}]
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: api, namespace: tollgate-example}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: api}]
  extAuth:
    grpc:
      backendRefs: [{name: tollgate-api, namespace: tollgate, port: 8081}]
    # If no node responds. The defaults are 10s and 403.
    timeout: 2s
    statusOnError: 503
---
# Allows the policy to name a Service in Tollgate's namespace.
apiVersion: gateway.networking.k8s.io/v1beta1
kind: ReferenceGrant
metadata: {name: tollgate-example, namespace: tollgate}
spec:
  from: [{group: gateway.envoyproxy.io, kind: SecurityPolicy, namespace: tollgate-example}]
  to: [{group: "", kind: Service, name: tollgate-api}]
