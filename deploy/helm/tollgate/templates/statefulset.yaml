{{- $config := include "tollgate.nodeConfig" . | fromYaml -}}
{{- $isCluster := eq .Values.mode "cluster" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "tollgate.metadata" (list . "" "") | nindent 2 }}
spec:
  serviceName: {{ include "tollgate.fullname" . }}-peers
  {{- if $isCluster }}
  # From 3 to 5, or to 15 with `cluster.replicas`. Members join and leave by themselves. Do not
  # use an autoscaler.
  {{- end }}
  replicas: {{ if .Values.recoverFrom }}1{{ else }}{{ include "tollgate.replicas" . }}{{ end }}
  # A new cluster forms only when three members are running, so the pods must start in parallel.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "tollgate.selector" (list . "") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "tollgate.labels" (list . "" .Values.podLabels) | nindent 8 }}
      {{- with include "tollgate.podAnnotations" (list . $config .Values.podAnnotations) }}
      {{- . | nindent 6 }}
      {{- end }}
    spec:
      # Health checks fail for 5s, requests in flight get 10s, and a scale-down gets 15s.
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      {{- include "tollgate.pod" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $isCluster }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          {{- if eq .Values.spread "required" }}
          # If a machine with two members failed, the cluster would lose its quorum. Without
          # `minDomains`, two members would share a machine as soon as only two machines are left.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          # Otherwise an empty control-plane machine would keep a fourth pod from starting.
          nodeTaintsPolicy: Honor
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector:
            matchLabels:
              {{- include "tollgate.selector" (list . "") | nindent 14 }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "tollgate.selector" (list . "") | nindent 14 }}
      {{- end }}
      containers:
        - name: tollgate
          {{- include "tollgate.container" . | nindent 10 }}
          args: [serve, --config, /etc/tollgate/tollgate.yaml{{ with .Values.recoverFrom }}, --recover-from, {{ quote . }}{{ end }}]
          env:
            {{- if $isCluster }}
            - name: TOLLGATE_NODE
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- include "tollgate.zone" . | nindent 12 }}
            {{- end }}
            - {name: TOLLGATE_ADMIN_SOCKET, value: /run/tollgate/admin.sock}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: decide, containerPort: 8081}
            - {name: http, containerPort: 8080}
            - {name: admin, containerPort: 6070}
            - {name: peer, containerPort: 7600}
          {{- include "tollgate.probes" $config | nindent 10 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tollgate}
            {{- if include "tollgate.hasMark" . }}
            - {name: mark, mountPath: /var/lib/tollgate-marks, readOnly: true}
            {{- end }}
            {{- include "tollgate.volumeMounts" (list . "tollgate.nodeSecrets") | nindent 12 }}
      volumes:
        {{- include "tollgate.volumes" (list . "tollgate.nodeSecrets" "") | nindent 8 }}
        {{- if include "tollgate.hasMark" . }}
        {{- $dir := dig "cluster" "data_dir" "" $config | default (dig "node" "data_dir" "" $config) }}
        - name: mark
          secret:
            secretName: {{ include "tollgate.fullname" . }}-mark
            optional: true
            # A node looks for the hash of its `data_dir`.
            items: [{key: mark, path: {{ sha256sum $dir | trunc 16 | quote }}}]
        {{- end }}
  {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
  {{- else }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
  {{- end }}
