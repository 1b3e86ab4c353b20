# A service with an agent as its sidecar: see README.md.
apiVersion: v1
kind: ConfigMap
metadata: {name: tollgate-agent}
data:
  tollgate.yaml: |
    # Kubernetes stops a sidecar after the main container, so no shutdown delay is needed.
    node: {shutdown_delay: 0s}
    agent:
      # The members' own Services, whose addresses outlive the pods.
      nodes: ["http://tollgate-0.tollgate.svc:8081", "http://tollgate-1.tollgate.svc:8081", "http://tollgate-2.tollgate.svc:8081"]
      token: "${file:/run/secrets/tollgate/token}"
      # The kubelet and Prometheus connect from outside the pod.
      admin: {address: "[::]:6070"}
    # Repeat the nodes' limits here. If the quotas differ, those of the nodes apply.
    limits:
      per-ip: {by: [ip], rate: 600/m, burst: 60, mode: auto}
    telemetry: {log_format: json}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: api}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: api}
  template:
    metadata:
      # The nodes' NetworkPolicy admits pods with the label `tollgate-role: caller`.
      labels: {app.kubernetes.io/name: api, tollgate-role: caller}
    spec:
      enableServiceLinks: false
      # Passes the Pod Security level `restricted`.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: tollgate-agent
          image: tollgate:0.2.0
          # Makes the agent a sidecar: it is ready before your service starts, and returns its
          # leases after your service stops.
          restartPolicy: Always
          args: [agent, --config, /etc/tollgate/tollgate.yaml]
          ports:
            - {name: agent-admin, containerPort: 6070}
          startupProbe:
            httpGet: {path: /readyz, port: agent-admin}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: agent-admin}
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: run, mountPath: /run/tollgate}
            - {name: config, mountPath: /etc/tollgate, readOnly: true}
            - {name: token, mountPath: /run/secrets/tollgate, readOnly: true}
      containers:
        # Your service, which calls 127.0.0.1:8081.
        - name: api
          image: caddy:2.11.2-alpine
          command: [caddy, respond, --listen, ":8080", "the API"]
          securityContext:
            allowPrivilegeEscalation: false
            # Caddy's binary has this file capability, and does not start without it.
            capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
      volumes:
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 64Mi}}
        - {name: config, configMap: {name: tollgate-agent}}
        - {name: token, secret: {secretName: tollgate-agent, defaultMode: 0440}}
