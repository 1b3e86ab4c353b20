# Keeps the counters of `envoy-ratelimit` when its pod is replaced.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: envoy-ratelimit, namespace: envoy-gateway-system}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 2Gi}}
