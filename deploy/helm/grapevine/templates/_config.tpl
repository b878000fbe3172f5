{{- /*
What follows from the values. A template that answers a question renders "true" or nothing.

After `helm upgrade --reuse-values`, the values lack the defaults that an earlier chart did not have. Templates therefore read those keys
as `(.Values.section).key`, and repeat the default.
*/ -}}

{{- /* The number of pods that run an etcd member; nothing with an external etcd. */ -}}
{{- define "grapevine.voters" -}}
{{- if not .Values.config.coordination.etcd.endpoints }}{{ (.Values.etcd).voters | default 3 }}{{ end }}
{{- end }}

{{- define "grapevine.generatesTls" -}}
{{- $chosen := (.Values.tls).generate }}
{{- if kindIs "bool" $chosen | ternary $chosen (include "grapevine.voters" .) }}true{{ end }}
{{- end }}

{{- define "grapevine.generatesAdminTls" -}}
{{- $isRefused := eq (toString (.Values.tls).admin) "false" }}
{{- if and (include "grapevine.generatesTls" .) (not $isRefused) (not (.Values.config.admin.tls).certFile) }}true{{ end }}
{{- end }}

{{- define "grapevine.adminScheme" -}}
{{- if or (include "grapevine.generatesAdminTls" .) (.Values.config.admin.tls).certFile }}https{{ else }}http{{ end }}
{{- end }}

{{- define "grapevine.adminSecret" -}}
{{ .Values.adminTokenSecret | default (printf "%s-admin" .Release.Name) }}
{{- end }}

{{- define "grapevine.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default .Release.Name }}
{{- end }}

{{- define "grapevine.namespaceDomain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain | default "cluster.local" }}
{{- end }}

{{- /* The nodes' configuration file: `config`, on top of the settings for managed etcd and generated certificates. */ -}}
{{- define "grapevine.config" -}}
{{- $config := mergeOverwrite (include "grapevine.configDefaults" . | fromYaml) (deepCopy .Values.config) }}
{{- if include "grapevine.voters" . }}{{ $_ := unset $config.coordination.etcd "endpoints" }}{{ end }}
{{- /* Helm removes a null only if the chart has a default for it, and the node refuses null. */}}
{{- if kindIs "invalid" (dig "sessions" "drainTimeoutMs" 0 $config) }}{{ $_ := unset $config.sessions "drainTimeoutMs" }}{{ end }}
{{- toYaml $config }}
{{- end }}

{{- define "grapevine.configDefaults" -}}
{{- $release := .Release.Name }}
{{- $files := "certFile: /run/grapevine/tls/tls.crt, keyFile: /run/grapevine/tls/tls.key" }}
{{- with include "grapevine.voters" . }}
coordination:
  etcd:
    caFile: /run/grapevine/etcd/ca.crt
    certFile: /run/grapevine/etcd/tls.crt
    keyFile: /run/grapevine/etcd/tls.key
    managed:
      voters:
        {{- range until (int .) }}
        - {{ $release }}-{{ . }}={{ $release }}-{{ . }}.{{ $release }}-nodes.{{ include "grapevine.namespaceDomain" $ }}
        {{- end }}
{{- if not ($.Values.config.auth).anonymous }}
auth: { directory: true }
{{- end }}
{{- end }}
{{- if include "grapevine.generatesTls" . }}
mqtt: { enabled: false, tls: { port: 8883, {{ $files }} } }
{{- end }}
{{- if include "grapevine.generatesAdminTls" . }}
admin: { tls: { {{ $files }} } }
{{- end }}
{{- end }}

{{- /* The client ports as a YAML map from name to number. */ -}}
{{- define "grapevine.clientPorts" -}}
{{- $mqtt := (include "grapevine.config" . | fromYaml).mqtt -}}
{{- if dig "enabled" true $mqtt }}
mqtt: {{ $mqtt.port }}
{{- end }}
{{- range $name, $section := dict "mqtts" "tls" "ws" "ws" "wss" "wss" }}
{{- with dig $section "port" "" $mqtt }}
{{ $name }}: {{ . }}
{{- end }}
{{- end }}
{{- end }}
