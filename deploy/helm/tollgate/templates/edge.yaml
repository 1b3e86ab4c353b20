{{- if .Values.edge.enabled -}}
{{- $edge := .Values.edge -}}
{{- $config := include "tollgate.edgeConfig" . | fromYaml -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tollgate.metadata" (list . "-edge" "-edge") | nindent 2 }}
data:
  {{- include "tollgate.configData" (list . "tollgate.edgeConfig") | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "tollgate.metadata" (list . "-edge" "-edge") | nindent 2 }}
spec:
  {{- if not $edge.autoscaling.enabled }}
  replicas: {{ $edge.replicas }}
  {{- end }}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 25%}}
  selector:
    matchLabels:
      {{- include "tollgate.selector" (list . "-edge") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "tollgate.labels" (list . "-edge" (merge dict $edge.podLabels (dict "tollgate-role" "gateway"))) | nindent 8 }}
      {{- with include "tollgate.podAnnotations" (list . $config $edge.podAnnotations) }}
      {{- . | nindent 6 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      {{- include "tollgate.pod" . | nindent 6 }}
      {{- with $edge.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "tollgate.selector" (list $ "-edge") | nindent 14 }}
        {{- end }}
      containers:
        - name: edge
          {{- include "tollgate.container" . | nindent 10 }}
          args: [edge, --config, /etc/tollgate/tollgate.yaml]
          {{- with .Values.extraEnv }}
          env:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: http, containerPort: 8000}
            {{- if $edge.tlsSecretName }}
            - {name: https, containerPort: 8443}
            {{- end }}
            - {name: admin, containerPort: 6070}
          {{- include "tollgate.probes" $config | nindent 10 }}
          resources:
            {{- toYaml $edge.resources | nindent 12 }}
          volumeMounts:
            {{- include "tollgate.volumeMounts" (list . "tollgate.edgeSecrets") | nindent 12 }}
            {{- /* For the ACME certificate, so that a restarted container has HTTPS without a node. */}}
            {{- $config := include "tollgate.edgeConfig" . | fromYaml }}
            {{- $data := dig "node" "data_dir" (dig "cluster" "data_dir" "" $config) $config }}
            {{- range .Values.extraVolumeMounts }}
            {{- if hasPrefix .mountPath $data }}{{ $data = "" }}{{ end }}
            {{- end }}
            {{- if isAbs $data }}
            - {name: edge-data, mountPath: {{ quote $data }}}
            {{- end }}
      volumes:
        {{- include "tollgate.volumes" (list . "tollgate.edgeSecrets" "-edge") | nindent 8 }}
        - {name: edge-data, emptyDir: {sizeLimit: 16Mi}}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "tollgate.metadata" (list . "-edge" "-edge") | nindent 2 }}
  {{- with $edge.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $edge.service.type }}
  {{- if ne $edge.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $edge.service.externalTrafficPolicy }}
  {{- end }}
  selector:
    {{- include "tollgate.selector" (list . "-edge") | nindent 4 }}
  ports:
    - {name: http, port: 80, targetPort: http}
    {{- if $edge.tlsSecretName }}
    - {name: https, port: 443, targetPort: https}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "tollgate.metadata" (list . "-edge-metrics" "-edge" (dict "tollgate-job" (include "tollgate.fullname" .))) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "tollgate.selector" (list . "-edge") | nindent 4 }}
  ports:
    - {name: edge-admin, port: 6070, targetPort: admin}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tollgate.metadata" (list . "-edge" "-edge") | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "tollgate.selector" (list . "-edge") | nindent 6 }}
{{- end }}
{{- with $edge.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "tollgate.metadata" (list $ "-edge" "-edge") | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ include "tollgate.fullname" $ }}-edge}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .targetCPUUtilizationPercentage }}}
{{- end }}
{{- end }}
{{- end }}
