{{- /*
The init container fills these secrets. If a revision contained their values, `helm rollback` would bring back a revoked token, and each
`helm template` would render new ones.
*/ -}}
{{- if not .Values.adminTokenSecret }}
{{- $name := printf "%s-admin" .Release.Name }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
  annotations: { grapevine/token-created-by: pod }
{{- /*
Charts before 0.8.0 rendered the token, so the first upgrade deletes it. The init container puts it back from `initial-token`. That key then
stays, empty, because a client-side apply deletes all keys when `data` disappears.
*/}}
{{- $present := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $data := $present.data | default dict }}
{{- if and $data.token (not (dig "metadata" "annotations" "grapevine/token-created-by" "" $present)) }}
data: { initial-token: {{ quote $data.token }} }
{{- else if hasKey $data "initial-token" }}
data: { initial-token: {{ empty $data.token | ternary (get $data "initial-token") "" | quote }} }
{{- end }}
{{- end }}
{{- if include "grapevine.generatesTls" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-ca
  labels: {{- include "grapevine.labels" . | nindent 4 }}
  # Clients trust this CA, so it outlasts the release.
  annotations: { helm.sh/resource-policy: keep }
{{- end }}
{{- if include "grapevine.voters" . }}
---
# The CA of the managed etcd, and the record that its cluster has been created.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-etcd
  labels: {{- include "grapevine.labels" . | nindent 4 }}
{{- end }}
