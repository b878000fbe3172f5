{{- /*
No revision of the release contains a credential, because `helm rollback` would bring a revoked one back. A secret is either rendered empty
and filled by the init container, or created by a hook, which Helm does not roll back.
*/ -}}
{{- $name := printf "%s-admin" .Release.Name }}
{{- $present := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $annotations := dig "metadata" "annotations" dict $present }}
{{- if not (or .Values.adminTokenSecret (hasKey $annotations "helm.sh/hook")) }}
{{- /*
The hook spares the pods the request to the Kubernetes API. It also takes over a secret whose token an earlier revision contains. Without a
cluster, as in `helm template`, every lookup is empty, and each rendering must be the same. Every namespace has the account `default`.
*/}}
{{- $isNew := and (not $present) (lookup "v1" "ServiceAccount" .Release.Namespace "default") }}
{{- $isInRevision := and (dig "data" "token" "" $present) (not (hasKey $annotations "grapevine/token-created-by")) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
{{- if or $isNew $isInRevision }}
  annotations:
    {{- dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/resource-policy" "keep" | merge $annotations | toYaml | nindent 4 }}
data: {{- $present.data | default (dict "token" (randAlphaNum 32 | b64enc)) | toYaml | nindent 2 }}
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
