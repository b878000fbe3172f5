# The Service for clients. It routes to ready nodes only.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- include "grapevine.strings" . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- if .Values.service.sticky }}
  sessionAffinity: ClientIP
  # The longest timeout that Kubernetes allows.
  sessionAffinityConfig: { clientIP: { timeoutSeconds: 86400 } }
  {{- if ne .Values.service.type "ClusterIP" }}
  # Preserves the client's address, and keeps the connection on the host that the load balancer chose.
  externalTrafficPolicy: Local
  {{- end }}
  {{- end }}
  selector: {{- include "grapevine.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "grapevine.clientPorts" . | fromYaml }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
      {{- with get ($.Values.service.nodePorts | default dict) $name }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
---
# Headless Service for the individual nodes. It includes nodes that are not ready, because joining and draining nodes need their peers.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "grapevine.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "grapevine.selector" . | nindent 4 }}
  ports:
    - { name: mesh, port: {{ .Values.config.mesh.port }}, targetPort: mesh }
    - { name: admin, port: {{ .Values.config.admin.port }}, targetPort: admin }
