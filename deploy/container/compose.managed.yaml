# A trial cluster on one machine: three brokers that run etcd themselves, and HAProxy. Needs Docker Engine 26 or later. In this folder:
#
#   echo "ADMIN_TOKEN=$(openssl rand -hex 16)" > .env
#   export COMPOSE_FILE=compose.managed.yaml
#   docker compose run --rm certs
#   docker compose run --rm node-0 etcd init --config /etc/grapevine/node.yaml
#   docker compose up --build
#
# Later starts need only the last command. MQTT listens on 127.0.0.1:1883, and clients need no password. The dashboard at
# http://127.0.0.1:8080 asks for the token in .env. Read docs/operate/DEPLOY.md before you expose these ports.
name: grapevine-managed

x-node: &node
  build: { context: ../.., dockerfile: deploy/container/Dockerfile }
  restart: unless-stopped
  command: [start, --config, /etc/grapevine/node.yaml]
  configs: [{ source: node, target: /etc/grapevine/node.yaml }]
  environment:
    GRAPEVINE_ADMIN__TOKEN: ${ADMIN_TOKEN:?set it in deploy/container/.env; see the top of compose.managed.yaml}
  # The nodes must reach each other on the mesh port, and on the ports of promoted replicas.
  expose: ['7883', '7950-7999']
  # A node hands over its clients for up to ten minutes, unless sessions.drainTimeoutMs is set. Closing and stopping etcd take up to 30 s more.
  stop_grace_period: 630s

services:
  certs:
    <<: *node
    profiles: [setup]
    restart: 'no'
    command: [etcd, certs, /var/lib/grapevine, --config, /etc/grapevine/node.yaml]
    volumes: ['certs:/var/lib/grapevine']

  # Each node mounts only its own certificate, not the key of the CA.
  node-0:
    <<: *node
    hostname: node-0
    ports: ['127.0.0.1:8080:8080']
    volumes:
      - node-0:/var/lib/grapevine
      - type: volume
        source: certs
        target: /etc/grapevine/etcd
        read_only: true
        volume: { subpath: voters/node-0 }
  node-1:
    <<: *node
    hostname: node-1
    volumes:
      - node-1:/var/lib/grapevine
      - type: volume
        source: certs
        target: /etc/grapevine/etcd
        read_only: true
        volume: { subpath: voters/node-1 }
  node-2:
    <<: *node
    hostname: node-2
    volumes:
      - node-2:/var/lib/grapevine
      - type: volume
        source: certs
        target: /etc/grapevine/etcd
        read_only: true
        volume: { subpath: voters/node-2 }

  balancer:
    image: haproxy:3.2
    restart: unless-stopped
    ports: ['127.0.0.1:1883:1883']
    configs: [{ source: balancer, target: /usr/local/etc/haproxy/haproxy.cfg }]

configs:
  node: { file: node.managed.yaml }
  balancer: { file: ../balancers/haproxy.cfg }

volumes:
  certs:
  node-0:
  node-1:
  node-2:
