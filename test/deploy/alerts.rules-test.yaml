# Unit tests of deploy/monitoring/alerts.yaml, for `promtool test rules`. Every node has two workers unless the test says otherwise.
# Tests without `up` series ignore GrapevineTargetsMissing.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a single node with workers raises no alert
    interval: 1m
    input_series:
      - { series: 'up{job="grapevine",instance="a"}', values: 1+0x5 }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a",worker="0"}', values: 2+0x5 }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a",worker="1"}', values: 2+0x5 }
      - { series: 'grapevine_replica_in_sync{job="grapevine",instance="a",worker="0"}', values: 0+0x5 }
      - { series: 'grapevine_replica_in_sync{job="grapevine",instance="a",worker="1"}', values: 0+0x5 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 5m, exp_samples: [] }

  - name: GrapevineCopyBehind fires for a lagging replica, with and without workers
    interval: 1m
    input_series:
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a",worker="0"}', values: 3+0x5 }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a",worker="1"}', values: 3+0x5 }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="b"}', values: 3+0x5 }
      - { series: 'grapevine_replica_in_sync{job="grapevine",instance="a",worker="0"}', values: 1+0x5 }
      - { series: 'grapevine_replica_in_sync{job="grapevine",instance="a",worker="1"}', values: 0+0x5 }
      - { series: 'grapevine_replica_in_sync{job="grapevine",instance="b"}', values: 0+0x5 }
    promql_expr_test:
      - expr: count by (alertname, instance, worker) (ALERTS{alertstate="firing",alertname!="GrapevineTargetsMissing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="GrapevineCopyBehind",instance="a",worker="1"}', value: 1 }
          - { labels: '{alertname="GrapevineCopyBehind",instance="b"}', value: 1 }

  - name: the etcd alerts fire once for a dead member, and only for a certificate that expires soon
    interval: 1m
    input_series:
      - { series: 'grapevine_etcd_members_unhealthy{job="grapevine",instance="a"}', values: 1+0x12 }
      - { series: 'grapevine_etcd_members_unhealthy{job="grapevine",instance="b"}', values: 1+0x12 }
      - { series: 'grapevine_etcd_certificate_expires_seconds{instance="a"}', values: 86400+0x12 }
      - { series: 'grapevine_etcd_certificate_expires_seconds{instance="b"}', values: 8640000+0x12 }
      - { series: 'grapevine_etcd_certificate_expires_seconds{instance="c"}', values: 0+0x12 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing",alertname!="GrapevineTargetsMissing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="GrapevineEtcdMemberDown"}', value: 1 }
          - { labels: '{alertname="GrapevineEtcdCertificateExpires",instance="a"}', value: 1 }

  - name: GrapevineCertificateExpires covers MQTT and admin certificates
    interval: 1m
    input_series:
      - { series: 'grapevine_mqtt_certificate_expires_seconds{instance="a"}', values: 86400+0x90 }
      - { series: 'grapevine_mqtt_certificate_expires_seconds{instance="b"}', values: 8640000+0x90 }
      - { series: 'grapevine_admin_certificate_expires_seconds{instance="b"}', values: 86400+0x90 }
      - { series: 'grapevine_admin_certificate_expires_seconds{instance="c"}', values: 0+0x90 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GrapevineCertificateExpires",alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{instance="a"}', value: 1 }
          - { labels: '{instance="b"}', value: 1 }

  - name: GrapevineMemberMissing fires for a node that is down, even while its promoted replicas are members
    interval: 1m
    input_series:
      - { series: 'up{job="grapevine",instance="a"}', values: 1+0x9 }
      - { series: 'up{job="grapevine",instance="b"}', values: 0+0x9 }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a",worker="0"}', values: 2+0x4 4+0x4 }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a",worker="1"}', values: 2+0x4 4+0x4 }
      - {
          series: 'grapevine_promoted_replicas{job="grapevine",instance="a",worker="0"}',
          values: 0+0x4 1+0x4,
        }
      - {
          series: 'grapevine_promoted_replicas{job="grapevine",instance="a",worker="1"}',
          values: 0+0x4 1+0x4,
        }
    promql_expr_test:
      - &missing
        expr: count by (instance) (ALERTS{alertname="GrapevineMemberMissing",alertstate="firing"})
        eval_time: 4m
        exp_samples: [{ labels: '{instance="a"}', value: 1 }]
      - { <<: *missing, eval_time: 9m }

  - name: GrapevineMemberMissing fires for a node without workers that is scraped but has left the cluster
    interval: 1m
    input_series:
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a"}', values: 1+0x5 }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="b"}', values: 2+0x5 }
    promql_expr_test: [*missing]

  - name: the backlog of a connector alerts before it drops anything, and earlier if it grows fast
    interval: 1m
    input_series:
      - { series: 'grapevine_connector_backlog_bytes{connector="full"}', values: 850+0x9 }
      - { series: 'grapevine_connector_backlog_bytes{connector="fast"}', values: 0+50x9 }
      - { series: 'grapevine_connector_backlog_bytes{connector="steady"}', values: 500+0x9 }
      - { series: 'grapevine_connector_backlog_bytes_max{connector="full"}', values: 1000+0x9 }
      - { series: 'grapevine_connector_backlog_bytes_max{connector="fast"}', values: 1000+0x9 }
      - { series: 'grapevine_connector_backlog_bytes_max{connector="steady"}', values: 1000+0x9 }
      - { series: 'grapevine_connector_backlog_messages{connector="delay-full"}', values: 80+0x9 }
      - { series: 'grapevine_connector_backlog_messages{connector="delay-steady"}', values: 79+0x9 }
      - { series: 'grapevine_connector_backlog_messages_max{connector="delay-full"}', values: 100+0x9 }
      - { series: 'grapevine_connector_backlog_messages_max{connector="delay-steady"}', values: 100+0x9 }
    promql_expr_test:
      - expr: count by (alertname, connector) (ALERTS{alertstate="firing",alertname!="GrapevineTargetsMissing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="GrapevineConnectorBacklogFull",connector="full"}', value: 1 }
          - { labels: '{alertname="GrapevineConnectorBacklogFull",connector="fast"}', value: 1 }
          - { labels: '{alertname="GrapevineConnectorBacklogFull",connector="delay-full"}', value: 1 }

  - name: a connector alerts when it fails for five minutes, lags, or drops messages in either direction
    interval: 1m
    input_series:
      - { series: 'grapevine_connector_up{connector="down"}', values: 0+0x9 }
      - { series: 'grapevine_connector_up{connector="reconnected"}', values: 0 0 0 1 0 0 0 }
      - { series: 'grapevine_connector_oldest_seconds{connector="slow"}', values: 600+60x9 }
      - { series: 'grapevine_connector_oldest_seconds{connector="reconnected"}', values: 0+60x9 }
      - { series: 'grapevine_connector_dropped_total{connector="full"}', values: 0 0 0 0 7 7 7 }
      - { series: 'grapevine_connector_dropped_total{connector="bridge"}', values: 0+0x9 }
      - { series: 'grapevine_connector_imports_dropped_total{connector="bridge"}', values: 0 0 0 0 1 1 1 }
      - { series: 'grapevine_connector_dropped_total{connector="reconnected"}', values: 7+0x9 }
    promql_expr_test:
      - expr: count by (alertname, connector) (ALERTS{alertstate="firing",alertname!="GrapevineTargetsMissing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="GrapevineConnectorFailing",connector="down"}', value: 1 }
          - { labels: '{alertname="GrapevineConnectorLagging",connector="slow"}', value: 1 }
          - { labels: '{alertname="GrapevineConnectorDropping",connector="full"}', value: 1 }
          - { labels: '{alertname="GrapevineConnectorDropping",connector="bridge"}', value: 1 }

  - name: damage alerts even if it was counted before the first scrape
    interval: 1m
    input_series:
      - { series: 'grapevine_storage_damaged_records_total{instance="a",outcome="lost"}', values: 1 1 }
      - { series: 'grapevine_storage_damaged_records_total{instance="b",outcome="lost"}', values: 0 0 }
      - { series: 'grapevine_storage_damaged_records_total{instance="b",outcome="repaired"}', values: 0 2 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing",alertname!="GrapevineTargetsMissing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="GrapevineRecordsLost",instance="a"}', value: 1 }
          - { labels: '{alertname="GrapevineDiskDamaged",instance="b"}', value: 1 }

  - name: alerts stay within their cluster, and ignore a slow Node.js service in the same job
    interval: 1m
    input_series:
      - { series: 'up{job="kubernetes-pods",namespace="eu",instance="a"}', values: 1+0x9 }
      - { series: 'up{job="kubernetes-pods",namespace="eu",instance="b"}', values: 1 1 0+0x7 }
      - { series: 'up{job="kubernetes-pods",namespace="us",instance="c"}', values: 1+0x9 }
      - { series: 'up{job="kubernetes-pods",namespace="us",instance="shop"}', values: 1+0x9 }
      - {
          series: 'grapevine_cluster_members{job="kubernetes-pods",namespace="eu",instance="a"}',
          values: 2 2 1+0x7,
        }
      - {
          series: 'grapevine_cluster_members{job="kubernetes-pods",namespace="eu",instance="b"}',
          values: 2 2 stale,
        }
      - {
          series: 'grapevine_cluster_members{job="kubernetes-pods",namespace="us",instance="c"}',
          values: 1+0x9,
        }
      - {
          series: 'nodejs_eventloop_lag_p99_seconds{job="kubernetes-pods",namespace="us",instance="shop"}',
          values: 2+0x9,
        }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 1m, exp_samples: [] }
      - expr: count by (alertname, namespace, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="GrapevineMemberMissing",namespace="eu",instance="a"}', value: 1 }
          - { labels: '{alertname="GrapevineNodeDown",namespace="eu",instance="b"}', value: 1 }

  - name: a rolling restart raises no alert, although each node is down for a minute
    interval: 15s
    input_series:
      - { series: 'up{job="grapevine",instance="a"}', values: 1x3 0x3 1x16 }
      - { series: 'up{job="grapevine",instance="b"}', values: 1x7 0x3 1x12 }
      - { series: 'up{job="grapevine",instance="c"}', values: 1x11 0x3 1x8 }
      - {
          series: 'process_start_time_seconds{job="grapevine",instance="a"}',
          values: -900x3 stale _x3 115x16,
        }
      - {
          series: 'process_start_time_seconds{job="grapevine",instance="b"}',
          values: -900x7 stale _x3 175x12,
        }
      - {
          series: 'process_start_time_seconds{job="grapevine",instance="c"}',
          values: -900x11 stale _x3 235x8,
        }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="a"}', values: 3x3 stale _x3 2x7 3x8 }
      - {
          series: 'grapevine_cluster_members{job="grapevine",instance="b"}',
          values: 3x3 2x3 stale _x3 2x3 3x8,
        }
      - { series: 'grapevine_cluster_members{job="grapevine",instance="c"}', values: 3x3 2x7 stale _x3 3x8 }
    promql_expr_test:
      - { expr: 'max_over_time(ALERTS{alertstate="firing"}[6m])', eval_time: 6m, exp_samples: [] }
