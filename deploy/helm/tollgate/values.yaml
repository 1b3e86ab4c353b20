# `cluster`, or `single` for one node. To change the mode, see docs/operations/backup.md.
mode: cluster
# Members of the cluster: 3 to 5, or up to 15 with `config.cluster.replicas`.
replicas: 3

image:
  # The image's name in your registry.
  repository: tollgate
  # Default: the chart's appVersion.
  tag: ""
  # `sha256:…`, which overrides the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The content of tollgate.yaml: limits, providers, routes and so on. The chart adds the addresses,
# members, directories and secrets. Without limits, `include` or rate-limit files, it adds the limit
# `example`. Edges take only `edge` from `listeners`. With a metered or credit limit, or without
# the NetworkPolicy, `listeners.grpc` and `listeners.http` must set `anonymous` or `allow_from`: see
# docs/operations/kubernetes.md.
config: {}
# Further files beside tollgate.yaml, by name: those of `config.include`, rate-limit files, a JWKS.
files: {}
# Restarts the pods when a setting changes that a reload cannot apply.
restartOnChange: true
# Runs `tollgate check` in a Job first, so that an invalid configuration changes nothing. Turn it
# off if the release itself creates Secrets that the pods mount.
checkJob: true

secret:
  # A Secret with the keys `cluster.secret` and `pepper`. Default: a Job generates one.
  existingSecret: ""
  # The Secret's key with the cluster's secret, or two keys during a rotation. See
  # docs/operations/kubernetes.md.
  clusterKeys: [cluster.secret]
  # Hashes API keys with the Secret's `pepper`.
  pepper: true

tls:
  # A Secret with `tls.crt`, `tls.key` and `ca.crt` for the gRPC and HTTP listeners. The certificate
  # must name the Service RELEASE-api.NAMESPACE.svc.
  secretName: ""
  # Likewise for members, if they should need a certificate besides the cluster's secret, which
  # encrypts their traffic anyway. The certificate must name every pod, from RELEASE-0.
  peerSecretName: ""
  # Lets agents, and edges without the cluster's secret, call the nodes unencrypted. They need either
  # this or `secretName`.
  plaintext: false

persistence:
  # Without volumes, deleting a majority of the pods loses all counters and API keys.
  enabled: true
  # Default: the cluster's default StorageClass. Kubernetes allows no later change of these two.
  storageClass: ""
  size: 10Gi
  # Once a pod is ready, a Job creates the Secret RELEASE-mark. While that exists, nodes that have
  # lost all their volumes refuse to start empty. See docs/operations/data.md.
  mark: true
# A backup or a data directory in the first pod. Runs only that pod, which restores it once. See
# docs/operations/backup.md.
recoverFrom: ""

# The Service for callers, RELEASE-api.
service:
  annotations: {}

# There is no CPU limit, because a throttled member misses heartbeats. To size the memory, see
# docs/operations/install.md.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}
# `required` needs three machines. With `preferred`, one machine's failure may stop the cluster.
spread: required
# With `config.cluster.replicas`, what the replicas of a counter are spread over: `machine` or `zone`.
# `zone` needs the pod label `topology.kubernetes.io/zone`, which Kubernetes sets since 1.35.
failureDomain: machine
# The pause after each pod of a rolling update, in which callers find the new pod.
minReadySeconds: 10
# Must exceed `shutdown_delay` and `drain_timeout` of `config.node` together by 20 s.
terminationGracePeriodSeconds: 45
podDisruptionBudget:
  enabled: true

# These apply to the nodes.
podAnnotations: {}
podLabels: {}
affinity: {}
# These apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Omits `runAsUser`, `runAsGroup` and `fsGroup`, for platforms that assign them, such as OpenShift.
omitUserIds: false
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# These apply to nodes, edges and the check Jobs, for `${env:NAME}` and `${file:PATH}` in `config`.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

networkPolicy:
  enabled: true
  # The pods that may request decisions, besides the chart's edges.
  callers:
    - namespaceSelector: {}
      podSelector:
        matchExpressions: [{key: tollgate-role, operator: In, values: [gateway, caller]}]
  # The pods that may reach the admin listener, which serves the metrics.
  monitoring:
    - namespaceSelector: {}
      podSelector:
        matchLabels: {tollgate-role: monitoring}

# Standalone edges, which proxy `config.routes` to `config.upstreams`.
edge:
  enabled: false
  # Without `autoscaling`.
  replicas: 2
  autoscaling:
    # Needs the metrics server.
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilizationPercentage: 60
  # A Secret with `tls.crt` and `tls.key`. The Service then serves HTTPS, and redirects HTTP.
  tlsSecretName: ""
  # A Secret whose `token` has the permission `edge`. It keeps the cluster's secret off the edges.
  # With a single node, edges need it to follow rollouts and to appear in the dashboard.
  tokenSecretName: ""
  service:
    type: ClusterIP
    annotations: {}
    # `Local` keeps the clients' addresses, which limits by `ip` need.
    externalTrafficPolicy: Local
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 512Mi}
  podAnnotations: {}
  podLabels: {}
  affinity: {}

# The agent, a sidecar for your own pods.
agent:
  # Each of these namespaces gets the ConfigMap RELEASE-agent, with the agent's configuration and
  # the patch that adds the sidecar to a workload.
  namespaces: []
  resources:
    requests: {cpu: 50m, memory: 32Mi}
    limits: {memory: 256Mi}

# The first two need the Prometheus Operator. `labels` must match its selectors.
metrics:
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 30s
  alerts:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's sidecar.
  dashboards:
    enabled: false
    labels: {grafana_dashboard: "1"}
    annotations: {}

# The pod of `helm test`.
test:
  enabled: true
  image: docker.io/library/busybox:1.37.0
  # How long it waits until every node and edge is ready and runs the release's configuration.
  # Kubelets take up to 90 s. Keep it 30 s below Helm's `--timeout`, by default five minutes.
  waitSeconds: 150

# Labels for all objects.
commonLabels: {}
# The prefix of all names. Default: the release's name, with `-tollgate` unless it contains that.
fullnameOverride: ""
# Leaves the release's name out of the nodes' selectors, as the kustomize files do. Kubernetes
# allows no later change.
omitInstanceLabel: false
