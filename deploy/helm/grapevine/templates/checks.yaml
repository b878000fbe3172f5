{{- /* Refuses values that cannot work, before anything is applied. values.schema.json checks their names and types. */ -}}
{{- $config := include "grapevine.config" . | fromYaml }}
{{- $voters := include "grapevine.voters" . | int }}

{{- if not $config.auth }}
{{- fail "config.auth is empty, so no client could connect: set config.auth.directory=true or config.auth.passwordFile, or set config.auth.anonymous=true to accept every client that can reach the service" }}
{{- end }}
{{- if not (include "grapevine.clientPorts" .) }}
{{- fail "config.mqtt.enabled is false, so the Service has no port: set config.mqtt.tls.port" }}
{{- end }}
{{- range $name, $_ := .Values.service.nodePorts }}
{{- if not (hasKey (include "grapevine.clientPorts" $ | fromYaml) $name) }}
{{- fail (printf "service.nodePorts.%s is set, but the Service has no port of that name" $name) }}
{{- end }}
{{- end }}
{{- if not (dig "enabled" true $config.admin) }}
{{- fail "config.admin.enabled must be true: the probes and the preStop hook use the admin port" }}
{{- end }}
{{- if $config.admin.token }}
{{- fail "config.admin.token has no effect, because the token comes from a secret: remove it, and name your own secret in adminTokenSecret" }}
{{- end }}
{{- if ne (empty (.Values.config.admin.tls).certFile) (empty .Values.adminCaFile) }}
{{- fail "set both config.admin.tls and adminCaFile, or neither: the preStop hook verifies the admin certificate with that CA" }}
{{- end }}
{{- if and (gt (int .Values.replicas) 0) (lt (int .Values.replicas) $voters) }}
{{- fail (printf "replicas must be at least %d, because that many pods run etcd; for fewer, set config.coordination.etcd.endpoints to an external etcd" $voters) }}
{{- end }}
{{- if and (.Values.tls).names (not (include "grapevine.generatesTls" .)) }}
{{- fail "tls.names has no effect without tls.generate=true" }}
{{- end }}

{{- if not (has .Values.podAntiAffinity (list "required" "preferred")) }}
{{- fail "podAntiAffinity must be required or preferred" }}
{{- end }}
{{- range $name, $_ := include "grapevine.selector" . | fromYaml }}
{{- if hasKey ($.Values.podLabels | default dict) $name }}
{{- fail (printf "podLabels cannot set %s: the StatefulSet and the Services select pods by that label" $name) }}
{{- end }}
{{- end }}
{{- if hasKey (.Values.podAnnotations | default dict) "checksum/config" }}
{{- fail "podAnnotations cannot set checksum/config: the chart uses it to restart the pods when config changes" }}
{{- end }}

{{- /* Changes that a running release does not survive. Without a cluster, as in `helm template`, every lookup is empty. */}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
{{- $present := dig "data" "node.yaml" "" . | fromYaml | dig "coordination" "etcd" "managed" "voters" list }}
{{- if and $.Release.IsUpgrade (not (deepEqual $present (dig "coordination" "etcd" "managed" "voters" list $config))) }}
{{- fail "an upgrade cannot switch between external and managed etcd, or change etcd.voters or clusterDomain: pass the values of the running release, or restore a backup into a new installation" }}
{{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "metadata" "annotations" "grapevine/storage-size" "" }}
{{- if ne . (toString $.Values.storage.size) }}
{{- fail (printf "storage.size is %s, and Kubernetes cannot change it in an existing StatefulSet: see \"Grow the volumes\" in docs/operate/KUBERNETES-OPERATIONS.md" .) }}
{{- end }}
{{- end }}
