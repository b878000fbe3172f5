{{- if not (has .Values.podAntiAffinity (list "required" "preferred")) }}
{{- fail "podAntiAffinity must be required or preferred" }}
{{- end }}
{{- if not (dig "enabled" true .Values.config.admin) }}
{{- fail "config.admin.enabled must be true: the probes and the preStop hook use the admin port" }}
{{- end }}
{{- $scheme := ternary "http" "https" (empty (dig "tls" "certFile" "" .Values.config.admin)) }}
{{- if ne (eq $scheme "http") (empty .Values.adminCaFile) }}
{{- fail "set both config.admin.tls and adminCaFile, or neither: the preStop hook verifies the admin certificate with that CA" }}
{{- end }}
{{- range $name, $_ := include "grapevine.selector" . | fromYaml }}
{{- if hasKey ($.Values.podLabels | default dict) $name }}
{{- fail (printf "podLabels cannot set %s: the StatefulSet and the Services select pods by that label" $name) }}
{{- end }}
{{- end }}
{{- if hasKey (.Values.podAnnotations | default dict) "checksum/config" }}
{{- fail "podAnnotations cannot set checksum/config: the chart uses it to restart the pods when config changes" }}
{{- end }}
{{- $isOnePerHost := eq .Values.podAntiAffinity "required" }}
{{- $drainSeconds := include "grapevine.seconds" (list "drain.seconds" .Values.drain.seconds 1000) }}
{{- /* If the value is absent or null, a node drains for up to ten minutes. */}}
{{- $stopMs := dig "sessions" "drainTimeoutMs" nil .Values.config }}
{{- $stopSeconds := include "grapevine.seconds" (list "config.sessions.drainTimeoutMs" (kindIs "invalid" $stopMs | ternary 600000 $stopMs) 1) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "grapevine.labels" . | nindent 4 }}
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
        {{- range $name, $value := mergeOverwrite (include "grapevine.labels" . | fromYaml) (.Values.podLabels | default dict) }}
        {{ quote $name }}: {{ include "grapevine.string" $value }}
        {{- end }}
      annotations:
        # Restarts the pods when the configuration changes.
        checksum/config: {{ toYaml .Values.config | sha256sum }}
        {{- range $name, $value := .Values.podAnnotations }}
        {{ quote $name }}: {{ include "grapevine.string" $value }}
        {{- end }}
    spec:
      # Covers the preStop hook, a drain after SIGTERM, and shutdown.
      terminationGracePeriodSeconds: {{ add $drainSeconds $stopSeconds 20 }}
      serviceAccountName: {{ .Release.Name }}
      enableServiceLinks: false
      securityContext:
        {{- .Values.podSecurityContext | required "podSecurityContext is missing; upgrade with --reset-then-reuse-values instead of --reuse-values" | toYaml | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if $isOnePerHost }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "grapevine.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "grapevine.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "grapevine.selector" . | nindent 14 }}
      {{- if not .Values.adminTokenSecret }}
      initContainers:
        - name: create-token
          {{- include "grapevine.container" . | nindent 10 }}
          # Needs the Kubernetes API only while the secret has no token.
          command:
            - sh
            - -c
            - >-
              test -n "$TOKEN" ||
              exec node /etc/grapevine/create-token.mjs {{ .Release.Name }}-admin /var/run/secrets/kubernetes.io/serviceaccount
          env:
            - name: TOKEN
              valueFrom: { secretKeyRef: { name: {{ .Release.Name }}-admin, key: token, optional: true } }
          volumeMounts:
            - { name: config, mountPath: /etc/grapevine, readOnly: true }
      {{- end }}
      containers:
        - name: grapevine
          {{- include "grapevine.container" . | nindent 10 }}
          args: [start, --config, /etc/grapevine/node.yaml, --sessions.restartMarker=/tmp/restarting]
          env:
            {{- /* Server-side apply refuses duplicate names, so an entry of extraEnv replaces the chart's. */}}
            {{- $replaced := dict }}
            {{- range .Values.extraEnv }}{{ $_ := set $replaced .name true }}{{ end }}
            {{- range include "grapevine.env" . | fromYamlArray }}
            {{- if not (hasKey $replaced .name) }}
            {{- list . | toYaml | nindent 12 }}
            {{- end }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name, $port := include "grapevine.clientPorts" . | fromYaml }}
            - { name: {{ $name }}, containerPort: {{ $port }} }
            {{- end }}
            - { name: mesh, containerPort: {{ .Values.config.mesh.port }} }
            - { name: admin, containerPort: {{ .Values.config.admin.port }} }
          # Allows ten minutes for opening the data directory and waiting for etcd; the admin port opens after that.
          startupProbe:
            httpGet: { path: /health, port: admin, scheme: {{ upper $scheme }} }
            periodSeconds: 5
            failureThreshold: 120
          # /health stays 200 during an etcd outage, because a restart would not help.
          livenessProbe:
            httpGet: { path: /health, port: admin, scheme: {{ upper $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, port: admin, scheme: {{ upper $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              # Drains the node unless the StatefulSet will recreate its pod.
              exec:
                command:
                  - sh
                  - -c
                  - >-
                    node /etc/grapevine/will-return.mjs "$GRAPEVINE_NODE__ID" /var/run/secrets/kubernetes.io/serviceaccount &&
                    exec touch /tmp/restarting ||
                    exec timeout {{ $drainSeconds }} grapevine drain
                    --admin={{ $scheme }}://127.0.0.1:{{ .Values.config.admin.port }} --rate={{ int64 .Values.drain.ratePerSecond }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/grapevine }
            # Workers communicate over Unix sockets in the temporary directory.
            - { name: tmp, mountPath: /tmp }
            - { name: config, mountPath: /etc/grapevine/node.yaml, subPath: node.yaml, readOnly: true }
            - { name: config, mountPath: /etc/grapevine/will-return.mjs, subPath: will-return.mjs, readOnly: true }
            {{- range $index, $name := .Values.secrets }}
            - { name: secret-{{ $index }}, mountPath: /etc/grapevine/secrets/{{ $name }}, readOnly: true }
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: { name: {{ .Release.Name }} }
        {{- range $index, $name := .Values.secrets }}
        - name: secret-{{ $index }}
          secret: { secretName: {{ $name }} }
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
