{{- if (.Values.serviceMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- mergeOverwrite (include "grapevine.labels" . | fromYaml) (.Values.serviceMonitor.labels | default dict) | include "grapevine.strings" | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "grapevine.selector" . | nindent 6 }}
  endpoints:
    # Only the headless Service has a port of this name.
    - port: admin
      scheme: {{ include "grapevine.adminScheme" . }}
      interval: {{ .Values.serviceMonitor.interval | default "15s" }}
      authorization:
        credentials: { name: {{ include "grapevine.adminSecret" . }}, key: prometheus }
      {{- if .Values.serviceMonitor.tlsConfig }}
      tlsConfig: {{- toYaml .Values.serviceMonitor.tlsConfig | nindent 8 }}
      {{- else if include "grapevine.generatesAdminTls" . }}
      tlsConfig:
        ca: { secret: { name: {{ .Release.Name }}-ca, key: ca.crt } }
      {{- end }}
{{- end }}
