{{- define "grapevine.selector" -}}
app.kubernetes.io/name: grapevine
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "grapevine.labels" -}}
{{ include "grapevine.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- /* The client ports as a YAML map from name to number. */ -}}
{{- define "grapevine.clientPorts" -}}
{{- $mqtt := .Values.config.mqtt -}}
{{- if dig "enabled" true $mqtt }}
mqtt: {{ $mqtt.port }}
{{- end }}
{{- range $name, $section := dict "mqtts" "tls" "ws" "ws" "wss" "wss" }}
{{- with dig $section "port" "" $mqtt }}
{{ $name }}: {{ . }}
{{- end }}
{{- end }}
{{- end }}
