# Values for Envoy Gateway's chart. The README's command adds the image.
config:
  envoyGateway:
    rateLimit:
      # Envoy Gateway requires a Redis URL. The variables below replace it.
      backend: {type: Redis, redis: {url: "unused:6379"}}
      # Without this, Envoy forwards a request uncounted if its call fails.
      failClosed: true
      # A call that takes longer fails. The default is 20ms.
      timeout: 1s
    provider:
      kubernetes:
        rateLimitDeployment:
          # A Deployment's pods have no stable names, so they cannot form a cluster.
          replicas: 1
          # The old pod must release the volume before the new one starts.
          strategy: {type: Recreate}
          pod:
            securityContext: {fsGroup: 65534}
            volumes: [{name: counters, persistentVolumeClaim: {claimName: envoy-ratelimit}}]
          container:
            env:
              - {name: TOLLGATE_SINGLE_REPLICA, value: "true"}
              - {name: TOLLGATE_DATA_DIR, value: /var/lib/tollgate/data}
              # Rejects gRPC callers without a certificate. Envoy presents one.
              - {name: TOLLGATE_RLS_CLIENT_AUTH, value: require}
            volumeMounts: [{name: counters, mountPath: /var/lib/tollgate}]
