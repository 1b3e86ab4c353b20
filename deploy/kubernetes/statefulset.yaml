# Generated from the Helm chart by `cargo xtask codegen`. Edit your own copy.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tollgate
  labels:
    app.kubernetes.io/name: tollgate
spec:
  serviceName: tollgate-peers
  # From 3 to 5, or to 15 with `cluster.replicas`. Members join and leave by themselves. Do not
  # use an autoscaler.
  replicas: 3
  # A new cluster forms only when three members are running, so the pods must start in parallel.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: tollgate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tollgate
    spec:
      # Health checks fail for 5s, requests in flight get 10s, and a scale-down gets 15s.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # Service links would add TOLLGATE_* variables that look like Tollgate's own settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          # If a machine with two members failed, the cluster would lose its quorum. Without
          # `minDomains`, two members would share a machine as soon as only two machines are left.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          # Otherwise an empty control-plane machine would keep a fourth pod from starting.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tollgate
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tollgate
      containers:
        - name: tollgate
          image: "tollgate:0.2.0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args: [serve, --config, /etc/tollgate/tollgate.yaml]
          env:
            - name: TOLLGATE_NODE
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: TOLLGATE_ZONE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: TOLLGATE_ADMIN_SOCKET, value: /run/tollgate/admin.sock}
          ports:
            - {name: decide, containerPort: 8081}
            - {name: http, containerPort: 8080}
            - {name: admin, containerPort: 6070}
            - {name: peer, containerPort: 7600}
          # No probe checks for a quorum. Without a quorum, Tollgate still responds according to
          # `on_unavailable`, and restarting it would not help.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/tollgate}
            - {name: run, mountPath: /run/tollgate}
            - {name: config, mountPath: /etc/tollgate, readOnly: true}
            - {name: secret, mountPath: /run/secrets/tollgate, readOnly: true}
      volumes:
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
        - {name: config, configMap: {name: tollgate}}
        - {name: secret, secret: {"defaultMode":288,"secretName":"tollgate-cluster"}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
