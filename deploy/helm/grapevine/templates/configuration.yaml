apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
data:
  node.yaml: |
    {{- include "grapevine.config" . | nindent 4 }}
  will-return.mjs: |
    {{- .Files.Get "files/will-return.mjs" | nindent 4 }}
