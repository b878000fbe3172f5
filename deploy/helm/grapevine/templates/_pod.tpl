{{- /* The settings that the node's container and the init container share. */ -}}
{{- define "grapevine.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- with .Values.extraEnvFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - { name: data, mountPath: /var/lib/grapevine }
  # Workers communicate over Unix sockets in the temporary directory.
  - { name: tmp, mountPath: /tmp }
  - { name: certificates, mountPath: /run/grapevine }
  - { name: config, mountPath: /etc/grapevine/node.yaml, subPath: node.yaml, readOnly: true }
  - { name: config, mountPath: /etc/grapevine/will-return.mjs, subPath: will-return.mjs, readOnly: true }
  {{- range $index, $name := .Values.secrets }}
  - { name: secret-{{ $index }}, mountPath: /etc/grapevine/secrets/{{ $name }}, readOnly: true }
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- /* A container's environment variables. Takes a list: the chart's context, and whether the admin token may still be missing. */ -}}
{{- define "grapevine.env" -}}
{{- $extra := (first .).Values.extraEnv | default list }}
{{- /* Server-side apply refuses duplicate names, so an entry of extraEnv replaces the chart's. */}}
{{- $replaced := dict }}
{{- range $extra }}{{ $_ := set $replaced .name true }}{{ end }}
{{- $own := list }}
{{- range include "grapevine.ownEnv" . | fromYamlArray }}
{{- if not (hasKey $replaced .name) }}{{ $own = append $own . }}{{ end }}
{{- end }}
{{- concat $own $extra | toYaml }}
{{- end }}

{{- define "grapevine.ownEnv" -}}
{{- $isTokenOptional := last . }}
{{- with first . }}
{{- $secret := include "grapevine.adminSecret" . }}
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
{{- if include "grapevine.generatesAdminTls" . }}
- { name: GRAPEVINE_ADMIN_CA, value: /run/grapevine/tls/ca.crt }
{{- else if .Values.adminCaFile }}
- { name: GRAPEVINE_ADMIN_CA, value: {{ quote .Values.adminCaFile }} }
{{- end }}
- name: GRAPEVINE_ADMIN__TOKEN
  valueFrom: { secretKeyRef: { name: {{ $secret }}, key: token, optional: {{ $isTokenOptional }} } }
{{- range list "operators" "viewers" }}
- name: GRAPEVINE_ADMIN__{{ upper . }}
  valueFrom: { secretKeyRef: { name: {{ $secret }}, key: {{ . }}, optional: true } }
{{- end }}
{{- end }}
{{- end }}

{{- /* The secrets that the init container fills, as a YAML map from their purpose to their name. */ -}}
{{- define "grapevine.generatedSecrets" -}}
{{- if not .Values.adminTokenSecret }}
admin: {{ .Release.Name }}-admin
{{- end }}
{{- if include "grapevine.voters" . }}
etcd: {{ .Release.Name }}-etcd
{{- end }}
{{- if include "grapevine.generatesTls" . }}
tls: {{ .Release.Name }}-ca
{{- end }}
{{- end }}

{{- /* The script of the init container. */ -}}
{{- define "grapevine.prepare" -}}
{{- $release := .Release.Name }}
{{- $domain := include "grapevine.namespaceDomain" . }}
{{- $secrets := include "grapevine.generatedSecrets" . | fromYaml }}
{{- if not (or $secrets.etcd $secrets.tls) -}}
test -n "$GRAPEVINE_ADMIN__TOKEN" ||
{{ end -}}
exec grapevine prepare-pod --config=/etc/grapevine/node.yaml --certificates=/run/grapevine \
  --service-account=/var/run/secrets/kubernetes.io/serviceaccount \
  {{- range $purpose, $name := $secrets }}
  --{{ $purpose }}-secret={{ $name }} \
  {{- end }}
  {{- if $secrets.etcd }}
  --first-voter={{ $release }}-0 \
  {{- end }}
  {{- if $secrets.tls }}
  {{- $service := printf "%s.%s" $release .Release.Namespace }}
  {{- $names := list "$CERTIFICATE_IP" $release $service (printf "%s.svc" $service) (printf "%s.%s" $release $domain) }}
  --tls-names="{{ concat $names ((.Values.tls).names | default list) | join "," }}" \
  {{- end }}
  --host="$GRAPEVINE_NODE__ID.{{ $release }}-nodes.{{ $domain }}"
{{- end }}

{{- /* A shell condition: this pod runs an etcd member. */ -}}
{{- define "grapevine.isVoter" -}}
[ "${GRAPEVINE_NODE__ID##*-}" -lt {{ include "grapevine.voters" . | int }} ]
{{- end }}

{{- define "grapevine.probes" -}}
{{- $scheme := include "grapevine.adminScheme" . | upper }}
# Allows ten minutes for opening the data directory and waiting for etcd; the admin port opens after that.
startup:
  httpGet: { path: /health, port: admin, scheme: {{ $scheme }} }
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 120
# /health stays 200 during an etcd outage, because a restart would not help.
liveness:
  httpGet: { path: /health, port: admin, scheme: {{ $scheme }} }
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
readiness:
  httpGet: { path: /ready, port: admin, scheme: {{ $scheme }} }
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 2
{{- end }}

{{- define "grapevine.antiAffinity" -}}
podAntiAffinity:
  {{- if eq .Values.podAntiAffinity "required" }}
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels: {{- include "grapevine.selector" . | nindent 10 }}
  {{- else }}
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "grapevine.selector" . | nindent 12 }}
  {{- end }}
{{- end }}

{{- /* Converts a value to a YAML string. Kubernetes refuses the numbers and booleans that `--set` produces. */ -}}
{{- define "grapevine.string" -}}
{{ kindIs "string" . | ternary . (toJson .) | quote }}
{{- end }}

{{- /* Renders labels or annotations. */ -}}
{{- define "grapevine.strings" -}}
{{- $lines := list }}
{{- range $name, $value := . }}
{{- $lines = append $lines (printf "%q: %s" $name (include "grapevine.string" $value)) }}
{{- end }}
{{- join "\n" $lines }}
{{- end }}
