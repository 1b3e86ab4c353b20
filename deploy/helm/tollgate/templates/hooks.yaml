{{- /* Takes the root, the name's suffix and the hook's weight. Argo CD runs these hooks as PreSync. */ -}}
{{- define "tollgate.hook" -}}
{{ include "tollgate.metadata" (list (index . 0) (index . 1) "-setup") }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  helm.sh/hook-weight: {{ index . 2 | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end -}}

{{- /* Takes the root and the hook's weight. Argo CD runs these hooks as PostSync. */ -}}
{{- define "tollgate.markHook" -}}
{{ include "tollgate.hook" (list (index . 0) "-mark" (index . 1)) | replace "pre-install,pre-upgrade" "post-install,post-upgrade" }}
{{- end -}}

{{- /* A service mesh's sidecar would keep a pod from completing. */ -}}
{{- define "tollgate.jobMetadata" -}}
labels:
  {{- include "tollgate.labels" (append . (dict "sidecar.istio.io/inject" "false")) | nindent 2 }}
annotations: {linkerd.io/inject: disabled}
{{- end -}}

{{- define "tollgate.jobResources" -}}
requests: {cpu: 50m, memory: 64Mi}
limits: {cpu: "1", memory: 256Mi}
{{- end -}}

{{- if not .Values.secret.existingSecret }}
{{- $name := printf "%s-secret" (include "tollgate.fullname" .) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "tollgate.hook" (list . "-secret" -3) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "tollgate.hook" (list . "-secret" -3) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "tollgate.hook" (list . "-secret" -2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
---
# The Secret is no part of the release, so that an upgrade or an uninstall never touches it.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tollgate.hook" (list . "-secret" -1) | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      {{- include "tollgate.jobMetadata" (list . "-setup") | nindent 6 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      {{- include "tollgate.pod" . | nindent 6 }}
      containers:
        - name: create-secret
          {{- include "tollgate.container" . | nindent 10 }}
          args:
            - create-secret
            - {{ include "tollgate.secretName" . }}
            - --namespace={{ .Release.Namespace }}
            {{- range include "tollgate.clusterKeys" . | fromJsonArray }}
            - --key={{ . }}
            {{- end }}
            - --key=pepper
          resources:
            {{- include "tollgate.jobResources" . | nindent 12 }}
{{- end }}

{{- if include "tollgate.hasMark" . }}
{{- $name := printf "%s-mark" (include "tollgate.fullname" .) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "tollgate.markHook" (list . -3) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "tollgate.markHook" (list . -3) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ include "tollgate.fullname" . }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "tollgate.markHook" (list . -2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
---
# A ready pod has data. The Secret outlasts the volumes, and keeps the nodes from starting empty.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tollgate.markHook" (list . -1) | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      {{- include "tollgate.jobMetadata" (list . "-setup") | nindent 6 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      {{- include "tollgate.pod" . | nindent 6 }}
      containers:
        - name: create-mark
          {{- include "tollgate.container" . | nindent 10 }}
          args:
            - create-secret
            - {{ $name }}
            - --namespace={{ .Release.Namespace }}
            - --key=mark
            - --when-ready={{ include "tollgate.fullname" . }}
          resources:
            {{- include "tollgate.jobResources" . | nindent 12 }}
{{- end }}

{{- if .Values.checkJob }}
{{- range $role := ternary (list "node" "edge") (list "node") .Values.edge.enabled }}
{{- $suffix := printf "-check-%s" $role }}
{{- $secrets := printf "tollgate.%sSecrets" $role }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tollgate.hook" (list $ $suffix -1) | nindent 2 }}
data:
  {{- include "tollgate.configData" (list $ (printf "tollgate.%sConfig" $role)) | nindent 2 }}
---
# Running pods would reject an invalid file and keep serving, but could not start again.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tollgate.hook" (list $ $suffix 0) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      {{- include "tollgate.jobMetadata" (list $ "-setup") | nindent 6 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "tollgate.pod" $ | nindent 6 }}
      containers:
        - name: check
          {{- include "tollgate.container" $ | nindent 10 }}
          args: [check, /etc/tollgate/tollgate.yaml]
          env:
            {{- include "tollgate.zone" $ | nindent 12 }}
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          resources:
            {{- include "tollgate.jobResources" $ | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tollgate}
            {{- include "tollgate.volumeMounts" (list $ $secrets) | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "tollgate.volumes" (list $ $secrets $suffix) | nindent 8 }}
{{- end }}
{{- end }}
