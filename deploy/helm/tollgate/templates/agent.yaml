{{- $name := printf "%s-agent" (include "tollgate.fullname" .) -}}
{{- range .Values.agent.namespaces }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote . }}
  labels:
    {{- include "tollgate.labels" (list $ "-agent") | nindent 4 }}
data:
  {{- include "tollgate.configData" (list $ "tollgate.agentConfig") | nindent 2 }}
  # For `kubectl patch` or kustomize. Your containers call 127.0.0.1:8081.
  sidecar: |
    spec:
      template:
        metadata:
          labels: {tollgate-role: caller}
        spec:
          initContainers:
            - name: tollgate-agent
              {{- include "tollgate.container" $ | nindent 14 }}
                runAsNonRoot: true
                seccompProfile: {type: RuntimeDefault}
              restartPolicy: Always
              args: [agent, --config, /etc/tollgate/tollgate.yaml]
              ports:
                - {name: agent-admin, containerPort: 6070}
              startupProbe:
                httpGet: {path: /readyz, port: agent-admin}
                periodSeconds: 1
                failureThreshold: 60
              livenessProbe:
                httpGet: {path: /livez, port: agent-admin}
                timeoutSeconds: 5
              resources:
                {{- toYaml $.Values.agent.resources | nindent 16 }}
              volumeMounts:
                - {name: tollgate-run, mountPath: /run/tollgate}
                - {name: tollgate-config, mountPath: /etc/tollgate, readOnly: true}
                - {name: tollgate-token, mountPath: /run/secrets/tollgate, readOnly: true}
          volumes:
            - {name: tollgate-run, emptyDir: {medium: Memory, sizeLimit: 64Mi}}
            - {name: tollgate-config, configMap: {name: {{ $name }}}}
            - {name: tollgate-token, secret: {secretName: {{ $name }}}}
{{- end }}
