{{- if (.Values.ingress).enabled }}
{{- $host := .Values.ingress.host | required "ingress.host is required with ingress.enabled" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-dashboard
  labels: {{- include "grapevine.labels" . | nindent 4 }}
spec:
  selector: {{- include "grapevine.selector" . | nindent 4 }}
  ports:
    # Ingress controllers tell HTTPS from the name or the protocol of the port.
    - name: {{ include "grapevine.adminScheme" . }}
      appProtocol: {{ include "grapevine.adminScheme" . }}
      port: {{ .Values.config.admin.port }}
      targetPort: admin
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .Release.Name }}-dashboard
  labels: {{- include "grapevine.labels" . | nindent 4 }}
  {{- with .Values.ingress.annotations }}
  annotations: {{- include "grapevine.strings" . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.ingress.tlsSecret }}
  tls:
    - { hosts: [{{ quote $host }}], secretName: {{ quote . }} }
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ .Release.Name }}-dashboard, port: { number: {{ .Values.config.admin.port }} } }
{{- end }}
