# By default the pods run etcd themselves, serve MQTT over TLS, and accept only the users that you create. See docs/operate/KUBERNETES.md.
#
#   helm install grapevine deploy/helm/grapevine --set image.repository=REGISTRY/grapevine --wait

replicas: 3

# `required` schedules at most one pod per host, so that a node and its replica never share a host. Use `preferred` if the Kubernetes cluster
# has fewer hosts than `replicas`.
podAntiAffinity: required

image:
  # Build the image with deploy/container/Dockerfile and push it to a registry that the cluster can reach.
  repository: grapevine
  # Defaults to the chart's appVersion.
  tag: ''
  pullPolicy: IfNotPresent
  pullSecrets: []

# The configuration of every node, with the keys that `grapevine config print` shows. The Service exposes each MQTT port set here, except
# those in `mqtt.listeners`, which may be internal. Expose those with a Service of your own.
# The configuration is stored in a ConfigMap, so put passwords and tokens into `secrets` or `extraEnv` instead.
config:
  coordination:
    store: etcd
    # The client URLs of an external etcd. Without them, the pods run a managed etcd.
    etcd: { endpoints: [] }
  # With managed etcd, `directory` is true unless you set it or `anonymous: true`, which accepts every client that can reach the Service.
  # With an external etcd, this section is required.
  auth: {}
  # With `tls.generate`, this plain port is closed unless you set `enabled: true`.
  mqtt: { port: 1883 }
  # With node.workers, each further worker takes the next port. Promoted replicas use `failoverPorts`, by default 7950-7999.
  # A NetworkPolicy must allow all of them between the pods.
  mesh: { port: 7883 }
  # The kubelet's probes use this port. Only /health, /ready and the dashboard's static files need no token.
  admin: { host: 0.0.0.0, port: 8080 }
  # A restarted pod keeps its offline sessions on its volume. A node without an in-sync replica drains instead.
  sessions: { onStop: keep }

etcd:
  # How many pods run a member of the managed etcd: 3 or 5. It cannot be changed after the installation.
  voters: 3

tls:
  # Gives each pod a certificate from the CA in the secret RELEASE-ca, and serves MQTT on port 8883. Default: true with managed etcd.
  # The files that you name in `config.mqtt.tls` or `config.admin.tls` take precedence.
  generate: null
  # Further DNS names and IP addresses for that certificate, such as the name of a load balancer.
  names: []
  # Uses that certificate for the admin port too, which then serves only HTTPS.
  admin: true

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Starts the pods with etcd but without their brokers, to restore a backup.
maintenance: false

# Secrets that hold the files named in `config`. Each is mounted as a directory, so the certificate in the secret `mqtt-tls` is
# `mqtt.tls.certFile: /etc/grapevine/secrets/mqtt-tls/tls.crt`.
secrets: []

# A secret whose key `token` is the admin token; by default the chart generates one. The optional keys `operators` and `viewers` hold
# named tokens, as alice=<token>,bob=<token>.
adminTokenSecret: ''

# Required with `config.admin.tls`: the CA with which commands in the pod, such as the preStop hook, verify the admin certificate. For
# example, /etc/grapevine/secrets/admin-tls/ca.crt. The certificate must include the IP address 127.0.0.1.
adminCaFile: ''

# On scale-in, a pod migrates its clients and sessions to the other nodes, at up to this rate and for at most this long. The rest stays on its
# volume. Allow one second per `ratePerSecond` clients of a node, plus 30 seconds. `seconds` also accepts a duration, such as 10m.
drain:
  ratePerSecond: 100
  seconds: 300

service:
  # Use LoadBalancer for clients outside Kubernetes.
  type: ClusterIP
  annotations: {}
  # Sends a returning client to the same pod, by its address. See docs/operate/BALANCERS.md.
  sticky: false
  # The address ranges that a LoadBalancer accepts, such as 192.0.2.0/24. Default: all.
  loadBalancerSourceRanges: []
  # Fixed node ports by port name (mqtt, mqtts, ws, wss), such as `mqtts: 30883`.
  nodePorts: {}

# An Ingress for the dashboard and the admin API. If the admin port serves HTTPS, your controller may need an annotation for that.
ingress:
  enabled: false
  host: ''
  className: ''
  # The secret with the certificate for `host`. Without it, browsers send their tokens unencrypted, unless the controller has a certificate.
  tlsSecret: ''
  annotations: {}

# A ServiceMonitor for the Prometheus Operator. It authenticates with the key `prometheus` of the admin secret.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s
  # Needed with your own `config.admin.tls`.
  tlsConfig: {}

# A NetworkPolicy for incoming connections. The pods can always reach each other. Both lists hold NetworkPolicy peers.
networkPolicy:
  enabled: false
  # Who may reach the MQTT ports. Default: everyone.
  clients: []
  # Who may reach the admin port, such as Prometheus and the Ingress controller. Default: nobody else.
  admin: []

serviceAccount:
  # An existing service account, to which the chart binds its Role. By default the chart creates one, with these annotations.
  name: ''
  annotations: {}

# Settings such as `periodSeconds` and `failureThreshold`, which override those in templates/_pod.tpl.
probes:
  startup: {}
  liveness: {}
  readiness: {}

# Each node's volume, which also holds the replica that it hosts. An empty className selects the default storage class, which is often network
# storage. Acknowledgements wait for this volume, so prefer a class of local SSDs.
storage:
  size: 10Gi
  className: ''

# JavaScript heap limit in MiB. The default is three quarters of the memory limit below; the rest is for buffers.
heap: null
resources:
  requests: { cpu: '1', memory: 2Gi }
  limits: { memory: 2Gi }

podAnnotations: {}
podLabels: {}

# Additional environment variables of the node, each with `name` and `value` or `valueFrom`. An entry replaces the chart's variable of that name.
extraEnv: []
# Secrets and ConfigMaps whose keys become variables, such as `secretRef: { name: proxy }`.
extraEnvFrom: []

extraVolumes: []
extraVolumeMounts: []
# These run before the chart's own.
initContainers: []

# Your keys are merged with these. Set a key to null to remove it, for example where the platform assigns the user and group ids.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

nodeSelector: {}
tolerations: []
priorityClassName: ''
# The pod's affinity. A `podAntiAffinity` here replaces the chart's rule.
affinity: {}
# These replace the default, which spreads the pods over zones if possible.
topologySpreadConstraints: []
