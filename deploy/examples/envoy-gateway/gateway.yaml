# What the recipes share: a gateway, and an API that prints the headers that reach it.
apiVersion: v1
kind: Namespace
metadata: {name: tollgate-example}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: tollgate-example}
spec: {controllerName: gateway.envoyproxy.io/gatewayclass-controller}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyProxy
metadata: {name: example, namespace: tollgate-example}
spec:
  # Keeps the settings from Envoy Gateway's Helm values, such as the image.
  mergeType: StrategicMerge
  # Expands the %…% in the descriptor of ext-proc-report.yaml.
  bootstrap:
    type: JSONPatch
    jsonPatches:
      - op: add
        path: /layered_runtime/layers/-
        value:
          name: tollgate
          static_layer: {envoy.reloadable_features.enable_formatter_for_ratelimit_action_descriptor_value: true}
  provider:
    type: Kubernetes
    kubernetes:
      envoyDeployment:
        pod:
          # Tollgate's NetworkPolicy admits pods with this label.
          labels: {tollgate-role: gateway}
      # The example needs no load balancer.
      envoyService: {name: example, type: ClusterIP}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: example, namespace: tollgate-example}
spec:
  gatewayClassName: tollgate-example
  infrastructure:
    parametersRef: {group: gateway.envoyproxy.io, kind: EnvoyProxy, name: example}
  listeners: [{name: http, protocol: HTTP, port: 80}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: echo, namespace: tollgate-example}
spec:
  selector:
    matchLabels: {app: echo}
  template:
    metadata:
      labels: {app: echo}
    spec:
      containers:
        - name: echo
          image: caddy:2.11.2-alpine
          command: [caddy, respond, --listen, ":8080", --body]
          args:
            - |
              client={http.request.header.x-client-id} user={http.request.header.x-user-id} key={http.request.header.x-api-key}
          readinessProbe:
            tcpSocket: {port: 8080}
            periodSeconds: 2
---
apiVersion: v1
kind: Service
metadata: {name: echo, namespace: tollgate-example}
spec:
  selector: {app: echo}
  ports: [{port: 8080}]
