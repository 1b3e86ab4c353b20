# kubectl apply -k deploy/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tollgate
resources: [namespace.yaml, config.yaml, statefulset.yaml, services.yaml, disruption.yaml, network.yaml]
images:
  # Add `newName` with the image's name in your registry.
  - {name: tollgate, newTag: 0.2.0}
