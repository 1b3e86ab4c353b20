# Generated from the Helm chart by `cargo xtask codegen`. Edit your own copy.
# The stable address for callers. It reaches a ready node, whatever DNS has cached.
apiVersion: v1
kind: Service
metadata:
  name: tollgate-api
  labels:
    app.kubernetes.io/name: tollgate
spec:
  selector:
    app.kubernetes.io/name: tollgate
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
---
# Resolves to all ready pods. DNS caches keep a deleted pod's address, so only callers that check
# each node's health can use this name.
apiVersion: v1
kind: Service
metadata:
  name: tollgate
  labels:
    app.kubernetes.io/name: tollgate
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: tollgate
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
---
# The StatefulSet's own Service, which gives each pod a DNS name.
apiVersion: v1
kind: Service
metadata:
  name: tollgate-peers
  labels:
    app.kubernetes.io/name: tollgate
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: tollgate
  ports:
    - {name: peer, port: 7600, targetPort: peer}
---
# For Prometheus, which must also scrape a node that is not ready.
apiVersion: v1
kind: Service
metadata:
  name: tollgate-metrics
  labels:
    app.kubernetes.io/name: tollgate
    tollgate-job: tollgate
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: tollgate
  ports:
    - {name: admin, port: 6070, targetPort: admin}
---
# Each possible member has an address that outlives its pod, for the other members and for callers
# that check each node's health. Members must reach each other before any of them is ready. The
# Services do not follow `replicas`, because a member that leaves needs its address until it is gone.
apiVersion: v1
kind: Service
metadata:
  name: tollgate-0
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-0
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-1
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-1
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-2
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-2
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-3
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-3
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-4
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-4
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-5
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-5
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-6
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-6
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-7
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-7
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-8
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-8
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-9
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-9
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-10
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-10
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-11
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-11
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-12
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-12
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-13
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-13
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: tollgate-14
  labels:
    app.kubernetes.io/name: tollgate
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: tollgate-14
  ports:
    - {name: decide, port: 8081, targetPort: decide, appProtocol: kubernetes.io/h2c}
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
    - {name: admin, port: 6070, targetPort: admin}
    - {name: peer, port: 7600, targetPort: peer}
