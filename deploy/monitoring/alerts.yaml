# Prometheus rules. Each `runbook` annotation is a section title in docs/operate/RUNBOOK.md, and docs/operate/MONITORING.md explains how the rules
# find Grapevine's targets and tell clusters apart. A node with several workers exports each metric once per worker, and each worker is a cluster member.
groups:
  - name: grapevine
    rules:
      # The `up` series of Grapevine's targets. A target that has exported Grapevine's metrics is remembered while it is down. The other
      # selectors find a target that has never responded.
      - record: instance:grapevine_up
        expr: >-
          (up and ignoring (worker) (grapevine_cluster_members or last_over_time(instance:grapevine_up[1h])))
          or (up{job=~".*grapevine.*"} and on (job) grapevine_cluster_members)
          or up{job=~"(.*/)?grapevine(-nodes)?"} or up{container="grapevine"} or up{app_kubernetes_io_name="grapevine"}
      - record: cluster:grapevine_targets:count
        expr: count by (cluster, namespace, job, app_kubernetes_io_instance) (instance:grapevine_up)
      - alert: GrapevineNodeDown
        # A planned restart may take `sessions.restartGraceMs`, by default a minute. A crash raises GrapevineStandsIn sooner.
        expr: instance:grapevine_up == 0
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is down or cannot be scraped'
          runbook: A node is down
      - alert: GrapevineTargetsMissing
        expr: >-
          (last_over_time(cluster:grapevine_targets:count[1d]) unless cluster:grapevine_targets:count)
          or on () absent(cluster:grapevine_targets:count)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'Prometheus has no targets for Grapevine{{ with $labels.job }} in job {{ . }}{{ end }}; the whole cluster may be down'
          runbook: Prometheus has no targets
      - alert: GrapevineMemberMissing
        # Expected: one member per scraped worker and promoted replica, plus at least one per target that is down. The listed labels differ
        # between the targets of one cluster. The second condition finds a node that has also vanished from service discovery. The start of a
        # node resets the timer, because the gaps of a rolling restart would otherwise add up.
        expr: >-
          (min without (worker) (grapevine_cluster_members)
          < ignoring (instance, pod, node, zone, controller_revision_hash, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index)
          group_left
          sum without (worker, instance, pod, node, zone, controller_revision_hash, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index) (
          (grapevine_promoted_replicas + 1) or (grapevine_cluster_members * 0 + 1) or (instance:grapevine_up == 0) + 1)
          or (min without (worker) (grapevine_cluster_members) and ignoring (worker, kind) grapevine_health_warnings{kind="node-down"} > 0))
          unless on (cluster, namespace, job, app_kubernetes_io_instance) (time() - process_start_time_seconds < 60 and grapevine_cluster_members)
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} sees only {{ $value }} live cluster members'
          runbook: A node is down
      - alert: GrapevineNodeCrashLooping
        # The range outlasts the gaps between the node's starts.
        expr: max without (kind) (max_over_time(grapevine_health_warnings{kind="crash-loop"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} keeps crashing and restarting'
          runbook: A node keeps crashing
      - alert: GrapevineNodeSuspended
        expr: grapevine_cluster_suspended > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot renew its lease and has stopped acknowledging messages'
          runbook: etcd and another node are unreachable
      - alert: GrapevineFenceNeeded
        expr: grapevine_health_warnings{kind="fence-needed"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses known clients until its earlier process is declared ended with grapevine nodes fence'
          runbook: All nodes restart on copied data directories
      - alert: GrapevineWithoutEtcd
        expr: grapevine_cluster_promised > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot reach etcd and runs on peer leases; new sessions are refused'
          runbook: etcd is unreachable
      - alert: GrapevineEtcdRefuses
        expr: grapevine_coordination_store_alarm > 0 or grapevine_coordination_store_refusing > 0
        labels: { severity: critical }
        annotations:
          summary: etcd rejects requests from {{ $labels.instance }}; the log of the node gives the reason
          runbook: etcd refuses the node
      - alert: GrapevineEtcdNearlyFull
        expr: grapevine_coordination_store_nearly_full > 0
        labels: { severity: critical }
        annotations:
          summary: etcd is nearly full; new persistent sessions are refused
          runbook: etcd is running out of space
      - alert: GrapevineEtcdWritesPaused
        expr: max without (instance, worker, pod, node) (grapevine_mode_writes_paused) > 0
        labels: { severity: warning }
        annotations:
          summary: subscription writes to etcd are paused to protect its quota; switch to gossip mode, or raise the quota
          runbook: Subscription writes to etcd are paused
      - alert: GrapevineLinkMissing
        expr: grapevine_cluster_links_missing > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has no mesh connection to {{ $value }} members (network partition)'
          runbook: Network partition between nodes
      - alert: GrapevineCopyBehind
        # A replica needs another node, that is, more members than this node has workers.
        expr: >-
          grapevine_replica_in_sync == 0 and grapevine_cluster_members
          > ignoring (worker) group_left count without (worker) (grapevine_cluster_members)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: the replica of {{ $labels.instance }} is lagging or missing; its sessions are on one disk only, or acknowledgements are blocked
          runbook: A replica is lagging
      - alert: GrapevineUnderReplicated
        expr: grapevine_replicas_out_of_sync > 0 and grapevine_replica_in_sync == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: one of the two replicas of {{ $labels.instance }} is lagging or missing; its sessions are on two disks instead of three
          runbook: A replica is lagging
      - alert: GrapevineDiskDamaged
        expr: grapevine_storage_damaged_records_total{outcome!="lost"} > 0 or grapevine_storage_damage_unrepaired > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has found damaged data on its disk'
          runbook: Stored data is damaged
      - alert: GrapevineRecordsLost
        # Not increase(), which misses a loss that a starting node counts before its first scrape.
        expr: grapevine_storage_damaged_records_total{outcome="lost"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has lost {{ $value }} damaged records that had no good copy'
          runbook: Stored data is damaged
      - alert: GrapevineReplicaSetAside
        expr: grapevine_replicas_set_aside > 0
        labels: { severity: warning }
        annotations:
          summary: a node started from a disk that was older than its replica on {{ $labels.instance }}; acknowledged messages may be missing
          runbook: A replica was set aside
      - alert: GrapevineStandsIn
        expr: grapevine_promoted_replicas > 0
        labels: { severity: warning }
        annotations:
          summary: 'failover in progress: {{ $labels.instance }} has promoted the replicas of {{ $value }} failed members; keep it running'
          runbook: A node is permanently lost and fails over
      - alert: GrapevineNodeFailedOver
        expr: max without (instance, worker, pod, node) (grapevine_health_warnings{kind="node-failed-over"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} nodes have failed over and have not returned; grapevine status names them'
          runbook: A node is permanently lost and fails over
      - alert: GrapevineNodeNotReady
        expr: max without (worker) (grapevine_health_warnings{kind="not-ready"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is still joining, draining or missing a worker'
          runbook: A node is not ready
      - alert: GrapevineDiskStalled
        expr: grapevine_storage_stalled > 0
        labels: { severity: critical }
        annotations:
          summary: 'the disk of {{ $labels.instance }} does not complete writes'
          runbook: A disk does not respond
      - alert: GrapevineOverloaded
        expr: grapevine_overload_stage > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is overloaded; its event loop is delayed, or new connections wait'
          runbook: A node is overloaded
      - alert: GrapevineClockAhead
        expr: grapevine_health_warnings{kind="clock-ahead"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'the clock of {{ $labels.instance }} is ahead of the other machines'
          runbook: A clock jumps
      - alert: GrapevineClockBehind
        expr: grapevine_health_warnings{kind="clock-behind"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'the clock of {{ $labels.instance }} is behind the other machines'
          runbook: A clock jumps
      - alert: GrapevineSettingsDiffer
        expr: max without (instance, worker, pod, node) (grapevine_health_warnings{kind="settings-differ"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'settings that should agree differ between nodes; grapevine status names them'
          runbook: Settings differ between nodes
      - alert: GrapevineConfiguration
        expr: grapevine_health_warnings{kind="configuration"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'the configuration of {{ $labels.instance }} needs attention; grapevine status gives the reason'
          runbook: The configuration needs attention
      - alert: GrapevineCertificateRenewalDue
        expr: grapevine_health_warnings{kind="certificate"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'a certificate, CA or CRL of {{ $labels.instance }} is about to expire; grapevine status names it'
          runbook: A TLS certificate expires
      - alert: GrapevineNoRoom
        expr: grapevine_storage_full > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is low on disk space or heap and refuses to store new data'
          runbook: A node is low on memory or disk space
      - alert: GrapevineSessionsEndedEarly
        expr: increase(grapevine_mqtt_sessions_ended_early_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has ended sessions that were offline for over seven days, to make room'
          runbook: Offline sessions end early
      - alert: GrapevineCertificateExpires
        expr: (grapevine_mqtt_certificate_expires_seconds > 0) - time() < 7 * 86400 or (grapevine_admin_certificate_expires_seconds > 0) - time() < 7 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: a TLS certificate of {{ $labels.instance }} expires within a week
          runbook: A TLS certificate expires
      - alert: GrapevineEtcdCertificateExpires
        expr: >-
          grapevine_etcd_certificate_expires_seconds > 0 and grapevine_etcd_certificate_expires_seconds - time() < 14 * 86400
          or ignoring (kind) grapevine_health_warnings{kind="etcd-certificate"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: the etcd certificate of {{ $labels.instance }} or its CA expires within two weeks, or cannot be used
          runbook: An etcd certificate expires
      - alert: GrapevineEtcdMemberDown
        expr: max without (instance, worker, pod, node) (grapevine_etcd_members_unhealthy) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} members of etcd are down; another failure may end its quorum'
          runbook: An etcd member is down
      - alert: GrapevineMessagesLost
        expr: sum without (worker) (increase(grapevine_messages_lost_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has discarded messages although nobody had asked for it; see grapevine losses'
          runbook: Messages were lost
      - alert: GrapevineSlow
        expr: nodejs_eventloop_lag_p99_seconds > 0.5 and ignoring (worker) instance:grapevine_up
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has a p99 event loop lag of {{ $value | humanizeDuration }}'
          runbook: A node is paused
      - alert: GrapevineQueueIdle
        expr: sum without (instance, worker, pod, node) (grapevine_queue_backlog_messages and grapevine_queue_unconsumed == 1)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'queue {{ $labels.queue }} has {{ $value }} queued messages and no responsive consumer'
          runbook: A durable queue is backing up
      - alert: GrapevineQueueNearlyFull
        # Leaves out a queue that is only read as a stream, which is full by design.
        expr: >-
          max without (instance, worker, pod, node)
          (grapevine_queue_fill_ratio > 0.8 and grapevine_queue_unconsumed + grapevine_queue_active_consumers > 0)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'queue {{ $labels.queue }} is {{ $value | humanizePercentage }} full; at its limit it drops or refuses messages'
          runbook: A durable queue is backing up
      - alert: GrapevineBacklogGrowing
        expr: grapevine_backlogs_growing > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'A backlog on {{ $labels.instance }} is approaching its share of the disk; grapevine status shows the time that is left'
          runbook: A backlog is reaching its share of the disk
      - alert: GrapevineBacklogFull
        expr: grapevine_backlogs_full > 0
        labels: { severity: critical }
        annotations:
          summary: 'A backlog on {{ $labels.instance }} is at its share of the disk, and misses messages or refuses publishers'
          runbook: A backlog is reaching its share of the disk
      - alert: GrapevineQueuePaused
        expr: grapevine_queue_partitions_paused > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'An ordered queue on {{ $labels.instance }} is waiting for messages from its previous owner'
          runbook: A durable queue is backing up
      - alert: GrapevineConnectorFailing
        expr: grapevine_connector_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'connector {{ $labels.connector }} on {{ $labels.instance }} cannot send to its destination'
          runbook: A connector is backing up
      - alert: GrapevineConnectorLagging
        expr: grapevine_connector_oldest_seconds > 900
        labels: { severity: warning }
        annotations:
          summary: 'the oldest message of connector {{ $labels.connector }} has waited for {{ $value | humanizeDuration }}'
          runbook: A connector is backing up
      - alert: GrapevineConnectorBacklogFull
        # The second condition fires earlier when the backlog grows fast. The third is for a delay connector, of which one tenant can
        # fill at most 80 %.
        expr: >-
          grapevine_connector_backlog_bytes > 0.8 * grapevine_connector_backlog_bytes_max
          or (grapevine_connector_backlog_bytes > 0.2 * grapevine_connector_backlog_bytes_max
          and predict_linear(grapevine_connector_backlog_bytes[5m], 1800) > grapevine_connector_backlog_bytes_max)
          or grapevine_connector_backlog_messages >= 0.8 * grapevine_connector_backlog_messages_max
        labels: { severity: critical }
        annotations:
          summary: 'the backlog of connector {{ $labels.connector }} is close to its limit, beyond which messages are dropped or refused'
          runbook: A connector is backing up
      - alert: GrapevineConnectorDropping
        expr: increase(grapevine_connector_dropped_total[10m]) > 0 or increase(grapevine_connector_imports_dropped_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: 'connector {{ $labels.connector }} on {{ $labels.instance }} has dropped messages'
          runbook: A connector is backing up
      - alert: GrapevineDeadLetters
        expr: increase(grapevine_queue_dead_letters_total[10m]) > 0 or grapevine_queue_messages_parked > 0 or increase(grapevine_webhook_events_rejected_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: queues, connectors or webhooks on {{ $labels.instance }} have dead-lettered or parked messages
          runbook: Messages were dead-lettered
