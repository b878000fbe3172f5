# Shared configuration of the brokers in compose.managed.yaml. Each node id defaults to the container's host name.
coordination:
  store: etcd
  etcd:
    managed: { voters: [node-0=node-0, node-1=node-1, node-2=node-2] }
    caFile: /etc/grapevine/etcd/ca.pem
    certFile: /etc/grapevine/etcd/node.pem
    keyFile: /etc/grapevine/etcd/node.key
# HAProxy requests /ready. The token comes from GRAPEVINE_ADMIN__TOKEN.
admin: { host: 0.0.0.0 }
# Offline sessions stay on the node's volume across a restart.
sessions: { onStop: keep }
# No authentication and no ACL. compose.managed.yaml publishes the port on loopback only.
auth: { anonymous: true }
