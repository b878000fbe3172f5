# Shared configuration of the brokers in compose.yaml. Each node id defaults to the container's host name.
coordination:
  store: etcd
  etcd: { endpoints: ['http://etcd-0:2379', 'http://etcd-1:2379', 'http://etcd-2:2379'] }
# HAProxy and Prometheus request /ready and /metrics. The tokens come from GRAPEVINE_ADMIN__TOKEN and GRAPEVINE_ADMIN__VIEWERS.
admin: { host: 0.0.0.0 }
# Offline sessions stay on the node's volume across a restart.
sessions: { onStop: keep }
# No authentication and no ACL. compose.yaml publishes the port on loopback only.
auth: { anonymous: true }
