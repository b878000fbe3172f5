{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "grapevine.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The mesh, promoted replicas, etcd, and the admin port for backups.
    - from:
        - podSelector:
            matchLabels: {{- include "grapevine.selector" . | nindent 14 }}
    - ports:
        {{- range include "grapevine.clientPorts" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
        {{- range .Values.config.mqtt.listeners }}
        {{- with .port }}
        - port: {{ . }}
        {{- end }}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.networkPolicy.admin }}
    - ports:
        - port: {{ $.Values.config.admin.port }}
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
