{{- /* The settings that the node's container and the init container share. */ -}}
{{- define "grapevine.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{- toYaml .Values.resources | nindent 12 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- /* The node's environment variables, without extraEnv. */ -}}
{{- define "grapevine.env" -}}
{{- with .Values.heap }}
- { name: NODE_OPTIONS, value: --max-old-space-size={{ . }} }
{{- end }}
# The compile cache halves the start-up time after a crash; the root file system is read-only.
- { name: XDG_CACHE_HOME, value: /tmp }
- name: GRAPEVINE_NODE__ID
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
{{- if not (dig "node" "zone" "" .Values.config) }}
- name: GRAPEVINE_NODE__ZONE
  {{- if eq .Values.podAntiAffinity "required" }}
  # Kubernetes 1.35 and later copy this label from the host. Without it the value is empty, which means no zone.
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
  {{- else }}
  # Pods may share a host. With the host as the zone, a replica goes to another host whenever there is one.
  valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
  {{- end }}
{{- end }}
{{- with .Values.adminCaFile }}
- { name: GRAPEVINE_ADMIN_CA, value: {{ quote . }} }
{{- end }}
- name: GRAPEVINE_ADMIN__TOKEN
  valueFrom:
    secretKeyRef:
      name: {{ .Values.adminTokenSecret | default (printf "%s-admin" .Release.Name) }}
      key: token
{{- range list "operators" "viewers" }}
- name: GRAPEVINE_ADMIN__{{ upper . }}
  valueFrom:
    secretKeyRef:
      name: {{ $.Values.adminTokenSecret | default (printf "%s-admin" $.Release.Name) }}
      key: {{ . }}
      optional: true
{{- end }}
{{- end }}

{{- /* Converts a value to a YAML string. Kubernetes refuses the numbers and booleans that `--set` produces. */ -}}
{{- define "grapevine.string" -}}
{{ kindIs "string" . | ternary . (toJson .) | quote }}
{{- end }}
