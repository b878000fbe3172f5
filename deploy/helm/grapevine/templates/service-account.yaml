{{- if not (.Values.serviceAccount).name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- include "grapevine.strings" . | nindent 4 }}
  {{- end }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
rules:
  # The preStop hook reads the replica count to tell a restart from a scale-in.
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ .Release.Name }}]
    verbs: [get]
  {{- with include "grapevine.generatedSecrets" . | fromYaml }}
  # The init container fills these secrets.
  - apiGroups: ['']
    resources: [secrets]
    resourceNames: {{ values . | sortAlpha | toJson }}
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "grapevine.serviceAccount" . }}, namespace: {{ .Release.Namespace }} }
