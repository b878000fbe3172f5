# Two settings have no default: the etcd endpoints and client authentication.
#
#   helm install grapevine deploy/helm/grapevine --set-json 'config.coordination.etcd.endpoints=["http://etcd:2379"]' \
#     --set image.repository=REGISTRY/grapevine --set config.auth.anonymous=true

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
config:
  coordination:
    store: etcd
    etcd: { endpoints: [] }
  # `anonymous: true` accepts every client that can reach the Service.
  auth: {}
  mqtt: { port: 1883 }
  # With node.workers, each further worker takes the next port. Promoted replicas use `failoverPorts`, by default 7950-7999.
  # A NetworkPolicy must allow all of them between the pods.
  mesh: { port: 7883 }
  # The kubelet's probes use this port. Only /health, /ready and the dashboard's static files need no token.
  admin: { host: 0.0.0.0, port: 8080 }
  # A restarted pod keeps its offline sessions on its volume. A node without an in-sync replica drains instead.
  sessions: { onStop: keep }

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
