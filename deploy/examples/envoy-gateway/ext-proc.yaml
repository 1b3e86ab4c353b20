apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: chat, namespace: tollgate-example}
spec:
  parentRefs: [{name: example}]
  rules:
    - matches: [{path: {value: /v1}}]
      backendRefs: [{name: model, port: 8080}]
      timeouts: {request: 10m}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyExtensionPolicy
metadata: {name: chat, namespace: tollgate-example}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: chat}]
  extProc:
    - backendRefs: [{name: tollgate-api, namespace: tollgate, port: 8081}]
      processingMode:
        # A buffered body may have only 32 KiB, unless a ClientTrafficPolicy allows more.
        request: {body: FullDuplexStreamed, attributes: [source.address]}
        response: {body: Streamed, attributes: [response.code_details, upstream.local_address]}
      metadata:
        writableNamespaces: [tollgate]
        # Lets Tollgate refuse a request that a SecurityPolicy has also sent to it.
        accessibleNamespaces: [envoy.filters.http.ext_authz]
      messageTimeout: 130s
      statusOnError: 503
      backendSettings:
        # Each running request has a stream. In an outage, reports are retried.
        circuitBreaker: {maxParallelRequests: 30000, maxPendingRequests: 30000, maxParallelRetries: 10000}
        # Ends the requests of a silent node before their slots expire.
        http2: {connectionKeepalive: {interval: 8s, timeout: 7s}}
---
# Allows the policy to name a Service in Tollgate's namespace.
apiVersion: gateway.networking.k8s.io/v1beta1
kind: ReferenceGrant
metadata: {name: tollgate-example-processor, namespace: tollgate}
spec:
  from: [{group: gateway.envoyproxy.io, kind: EnvoyExtensionPolicy, namespace: tollgate-example}]
  to: [{group: "", kind: Service, name: tollgate-api}]
---
# Stands in for a language model, and reports 30 tokens for each request.
apiVersion: apps/v1
kind: Deployment
metadata: {name: model, namespace: tollgate-example}
spec:
  selector:
    matchLabels: {app: model}
  template:
    metadata:
      labels: {app: model}
    spec:
      containers:
        - name: model
          image: caddy:2.11.2-alpine
          command: [caddy, respond, --listen, ":8080", --body]
          args: ['{"usage": {"prompt_tokens": 10, "completion_tokens": 20} }']
          readinessProbe:
            tcpSocket: {port: 8080}
            periodSeconds: 2
---
apiVersion: v1
kind: Service
metadata: {name: model, namespace: tollgate-example}
spec:
  selector: {app: model}
  ports: [{port: 8080}]
