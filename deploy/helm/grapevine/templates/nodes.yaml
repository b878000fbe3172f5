{{- $config := include "grapevine.config" . }}
{{- $voters := include "grapevine.voters" . }}
{{- $drainSeconds := include "grapevine.seconds" (list "drain.seconds" .Values.drain.seconds 1000) }}
{{- /* If the value is absent or null, a node drains for up to ten minutes. */}}
{{- $stopMs := dig "sessions" "drainTimeoutMs" nil .Values.config }}
{{- $stopSeconds := include "grapevine.seconds" (list "config.sessions.drainTimeoutMs" (kindIs "invalid" $stopMs | ternary 600000 $stopMs) 1) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
  annotations:
    # For checks.yaml. Kubernetes rewrites the size in the claim template, for example 1.5Gi as 1536Mi.
    grapevine/storage-size: {{ toString .Values.storage.size | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  # After a full outage, nodes wait for each other, so all pods must start together. Upgrades still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "grapevine.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- mergeOverwrite (include "grapevine.labels" . | fromYaml) (.Values.podLabels | default dict) | include "grapevine.strings" | nindent 8 }}
      annotations:
        # Restarts the pods when the configuration changes.
        checksum/config: {{ sha256sum $config }}
        {{- with .Values.podAnnotations }}
        {{- include "grapevine.strings" . | nindent 8 }}
        {{- end }}
    spec:
      # Covers the preStop hook, a drain after SIGTERM, and shutdown, which takes longer with an etcd member.
      terminationGracePeriodSeconds: {{ add $drainSeconds $stopSeconds (empty $voters | ternary 20 30) }}
      serviceAccountName: {{ include "grapevine.serviceAccount" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        {{- .Values.podSecurityContext | required "podSecurityContext is missing; upgrade with --reset-then-reuse-values instead of --reuse-values" | toYaml | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- $affinity := include "grapevine.antiAffinity" . | fromYaml }}
      {{- range $kind, $rules := .Values.affinity }}{{ $_ := set $affinity $kind $rules }}{{ end }}
      affinity: {{- toYaml $affinity | nindent 8 }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "grapevine.selector" . | nindent 14 }}
        {{- end }}
      {{- if or .Values.initContainers (include "grapevine.generatedSecrets" .) }}
      initContainers:
        {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if include "grapevine.generatedSecrets" . }}
        - name: prepare
          {{- include "grapevine.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              {{- include "grapevine.prepare" . | nindent 14 }}
          env:
            {{- include "grapevine.env" (list . true) | nindent 12 }}
            - name: CERTIFICATE_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
        {{- end }}
      {{- end }}
      containers:
        - name: grapevine
          {{- include "grapevine.container" . | nindent 10 }}
          env: {{- include "grapevine.env" (list . false) | nindent 12 }}
          ports:
            {{- range $name, $port := include "grapevine.clientPorts" . | fromYaml }}
            - { name: {{ $name }}, containerPort: {{ $port }} }
            {{- end }}
            - { name: mesh, containerPort: {{ .Values.config.mesh.port }} }
            - { name: admin, containerPort: {{ .Values.config.admin.port }} }
          {{- if .Values.maintenance }}
          command:
            - tini
            - --
            - sh
            - -c
            - |
              {{ include "grapevine.isVoter" . }} && exec grapevine etcd run --config /etc/grapevine/node.yaml
              exec sleep infinity
          {{- else }}
          args: [start, --config, /etc/grapevine/node.yaml, --sessions.restartMarker=/tmp/restarting]
          {{- range $kind, $probe := mergeOverwrite (include "grapevine.probes" . | fromYaml) (.Values.probes | default dict) }}
          {{ $kind }}Probe: {{- toYaml $probe | nindent 12 }}
          {{- end }}
          {{- end }}
          lifecycle:
            preStop:
              # The node keeps its sessions only if the hook has announced a restart, so a hook that fails strands nothing.
              # A pod can be ready before its etcd member has rejoined, so the next voter waits for all members before it restarts.
              exec:
                command:
                  - sh
                  - -c
                  - |
                    node /etc/grapevine/will-return.mjs "$GRAPEVINE_NODE__ID" /var/run/secrets/kubernetes.io/serviceaccount ||
                      exec timeout {{ $drainSeconds }} grapevine drain --admin={{ include "grapevine.adminScheme" . }}://127.0.0.1:{{ .Values.config.admin.port }} --rate={{ int64 .Values.drain.ratePerSecond }}
                    touch /tmp/restarting
                    {{- if $voters }}
                    {{ include "grapevine.isVoter" . }} || exit 0
                    exec timeout {{ min 120 $drainSeconds }} sh -c 'until grapevine etcd status --config /etc/grapevine/node.yaml; do sleep 2; done'
                    {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: certificates
          emptyDir: { medium: Memory }
        - name: config
          configMap: { name: {{ .Release.Name }} }
        {{- range $index, $name := .Values.secrets }}
        - name: secret-{{ $index }}
          secret: { secretName: {{ $name }} }
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
