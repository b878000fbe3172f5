# Scrapes every node and evaluates alerts.yaml from the same directory.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: grapevine
    # The file contains only a token from admin.viewers.
    authorization: { credentials_file: viewer.token }
    # With admin.tls, whose certificates must name the targets:
    # scheme: https
    # tls_config: { ca_file: admin-ca.pem }
    static_configs:
      - targets: ['node-0:8080', 'node-1:8080', 'node-2:8080']
