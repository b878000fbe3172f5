# A trial cluster on one machine: three brokers, three etcd members, HAProxy, Prometheus and Grafana.
#
#   printf 'ADMIN_TOKEN=%s\nVIEWER_TOKEN=%s\n' $(openssl rand -hex 16) $(openssl rand -hex 16) > deploy/container/.env
#   docker compose -f deploy/container/compose.yaml up --build
#
# The dashboard at http://127.0.0.1:8080 asks for ADMIN_TOKEN. Prometheus gets VIEWER_TOKEN.
# MQTT listens on 127.0.0.1:1883, Prometheus on 9090 and Grafana on 3000 (admin, admin). Clients need no password, so all ports are bound
# to loopback. Read docs/operate/DEPLOY.md before you expose them.
name: grapevine

# Services that are built have no `image`: Compose builds them in parallel, and fails if two of them export the same tag.
x-etcd: &etcd
  build:
    dockerfile_inline: |
      FROM debian:13-slim
      RUN apt-get update && apt-get install -y --no-install-recommends etcd-server && rm -rf /var/lib/apt/lists/*
      USER etcd
  restart: unless-stopped
  command:
    - sh
    - -c
    - >-
      exec etcd --name $$(hostname) --data-dir /var/lib/etcd/data
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$(hostname):2379
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$(hostname):2380
      --initial-cluster etcd-0=http://etcd-0:2380,etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380
      --quota-backend-bytes 8589934592 --snapshot-count 10000

x-node: &node
  build: { context: ../.., dockerfile: deploy/container/Dockerfile }
  restart: unless-stopped
  command: [start, --config, /etc/grapevine/node.yaml]
  configs: [{ source: node, target: /etc/grapevine/node.yaml }]
  environment:
    GRAPEVINE_ADMIN__TOKEN: ${ADMIN_TOKEN:?set it in deploy/container/.env; see the top of compose.yaml}
    GRAPEVINE_ADMIN__VIEWERS: prometheus=${VIEWER_TOKEN:?set it in deploy/container/.env; see the top of compose.yaml}
  # The nodes must reach each other on the mesh port, and on the ports of promoted replicas.
  expose: ['7883', '7950-7999']
  # A node hands over its clients for up to ten minutes, unless sessions.drainTimeoutMs is set. Closing takes up to 20 s more.
  stop_grace_period: 620s
  depends_on: [etcd-0, etcd-1, etcd-2]

services:
  etcd-0: { <<: *etcd, hostname: etcd-0, volumes: ['etcd-0:/var/lib/etcd'] }
  etcd-1: { <<: *etcd, hostname: etcd-1, volumes: ['etcd-1:/var/lib/etcd'] }
  etcd-2: { <<: *etcd, hostname: etcd-2, volumes: ['etcd-2:/var/lib/etcd'] }

  node-0:
    { <<: *node, hostname: node-0, ports: ['127.0.0.1:8080:8080'], volumes: ['node-0:/var/lib/grapevine'] }
  node-1: { <<: *node, hostname: node-1, volumes: ['node-1:/var/lib/grapevine'] }
  node-2: { <<: *node, hostname: node-2, volumes: ['node-2:/var/lib/grapevine'] }

  balancer:
    image: haproxy:3.2
    restart: unless-stopped
    ports: ['127.0.0.1:1883:1883']
    configs: [{ source: balancer, target: /usr/local/etc/haproxy/haproxy.cfg }]

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command: [--config.file=/etc/prometheus/prometheus.yaml, --storage.tsdb.path=/prometheus]
    ports: ['127.0.0.1:9090:9090']
    volumes: ['prometheus:/prometheus']
    configs:
      - { source: prometheus, target: /etc/prometheus/prometheus.yaml }
      - { source: alerts, target: /etc/prometheus/alerts.yaml }
      - { source: token, target: /etc/prometheus/viewer.token }

  grafana:
    image: grafana/grafana:12.0.0
    restart: unless-stopped
    ports: ['127.0.0.1:3000:3000']
    configs:
      - { source: grafana-source, target: /etc/grafana/provisioning/datasources/prometheus.yaml }
      - { source: grafana-dashboards, target: /etc/grafana/provisioning/dashboards/grapevine.yaml }
      - { source: dashboard, target: /dashboards/grapevine.json }

configs:
  node: { file: node.yaml }
  balancer: { file: ../balancers/haproxy.cfg }
  prometheus: { file: ../monitoring/prometheus.yaml }
  alerts: { file: ../monitoring/alerts.yaml }
  dashboard: { file: ../monitoring/dashboard.json }
  token: { content: '${VIEWER_TOKEN}' }
  grafana-source:
    content: |
      apiVersion: 1
      datasources: [{ name: Prometheus, type: prometheus, url: 'http://prometheus:9090', isDefault: true }]
  grafana-dashboards:
    content: |
      apiVersion: 1
      providers: [{ name: grapevine, options: { path: /dashboards } }]

volumes:
  etcd-0:
  etcd-1:
  etcd-2:
  node-0:
  node-1:
  node-2:
  prometheus:
