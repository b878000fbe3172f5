{{- if not .Values.config.coordination.etcd.endpoints }}
{{- fail "config.coordination.etcd.endpoints is empty: give the client URLs of your etcd, like [\"http://etcd:2379\"]" }}
{{- end }}
{{- if not .Values.config.auth }}
{{- fail "config.auth is empty, so no client could connect: set config.auth.passwordFile, or set config.auth.anonymous=true to accept every client that can reach the service" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
data:
  node.yaml: |
    {{- /* Helm removes a null only if the chart has a default for it, and the node refuses null. */}}
    {{- $config := deepCopy .Values.config }}
    {{- if kindIs "invalid" (dig "sessions" "drainTimeoutMs" 0 $config) }}{{ $_ := unset $config.sessions "drainTimeoutMs" }}{{ end }}
    {{- toYaml $config | nindent 4 }}
  will-return.mjs: |
    {{- .Files.Get "files/will-return.mjs" | nindent 4 }}
{{- if not .Values.adminTokenSecret }}
  create-token.mjs: |
    {{- .Files.Get "files/create-token.mjs" | nindent 4 }}
{{- $name := printf "%s-admin" .Release.Name }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
{{- /*
Without a cluster, as in `helm template`, every lookup is empty. The token is then left to the init container, so that each rendering is the
same. A token from there stays out of later manifests too, because a rollback would delete it. Every namespace has the account `default`.
*/}}
{{- $present := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $token := dig "data" "token" "" $present }}
{{- if and $token (not (dig "metadata" "annotations" "grapevine/token-created-by" "" $present)) }}
data:
  token: {{ $token }}
{{- else if and (not $present) (lookup "v1" "ServiceAccount" .Release.Namespace "default") }}
data:
  token: {{ randAlphaNum 32 | b64enc }}
{{- end }}
{{- end }}
