# Values for Envoy Gateway's chart. The README's command adds the image.
config:
  envoyGateway:
    rateLimit:
      # Envoy Gateway requires a Redis URL. Tollgate ignores it.
      backend: {type: Redis, redis: {url: "unused:6379"}}
      # Without this, Envoy forwards a request uncounted if its call fails.
      failClosed: true
      # A call that takes longer fails. The default is 20ms.
      timeout: 1s
    provider:
      kubernetes:
        rateLimitDeployment:
          # Each replica would allow the whole limit.
          replicas: 1
          container:
            # Rejects gRPC callers without a certificate. Envoy presents one.
            env: [{name: TOLLGATE_RLS_CLIENT_AUTH, value: require}]
