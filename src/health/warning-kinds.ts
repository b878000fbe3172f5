import type { HealthWarning } from '../schemas/admin/health.ts'

interface KindDescription {
  readonly severity: HealthWarning['severity']
  /** The rule in deploy/monitoring/alerts.yaml that fires for the same condition. */
  readonly alert: string
  /** The anchor of a section in the runbook. */
  readonly anchor: string
}

const critical = (alert: string, anchor: string): KindDescription => ({ severity: 'critical', alert, anchor })
const warning = (alert: string, anchor: string): KindDescription => ({ severity: 'warning', alert, anchor })

/** Every kind of health warning, in the order of the list: causes precede their consequences. */
export const WARNING_KINDS = {
  'etcd-no-quorum': critical('GrapevineWithoutEtcd', 'etcd-is-unreachable'),
  'etcd-unreachable': critical('GrapevineWithoutEtcd', 'etcd-is-unreachable'),
  'etcd-refusing': critical('GrapevineEtcdRefuses', 'etcd-refuses-the-node'),
  'etcd-quota': critical('GrapevineEtcdNearlyFull', 'etcd-is-running-out-of-space'),
  'node-down': critical('GrapevineMemberMissing', 'a-node-is-down'),
  'node-unresponsive': critical('GrapevineNodeDown', 'a-node-is-down'),
  'node-suspended': critical('GrapevineNodeSuspended', 'etcd-and-another-node-are-unreachable'),
  'fence-needed': critical('GrapevineFenceNeeded', 'all-nodes-restart-on-copied-data-directories'),
  'disk-stalled': critical('GrapevineDiskStalled', 'a-disk-does-not-respond'),
  shortage: critical('GrapevineNoRoom', 'a-node-is-low-on-memory-or-disk-space'),
  'backlog-full': critical('GrapevineBacklogFull', 'a-backlog-is-reaching-its-share-of-the-disk'),
  'backlog-growing': warning('GrapevineBacklogGrowing', 'a-backlog-is-reaching-its-share-of-the-disk'),
  failover: warning('GrapevineStandsIn', 'a-node-is-permanently-lost-and-fails-over'),
  'node-failed-over': warning('GrapevineNodeFailedOver', 'a-node-is-permanently-lost-and-fails-over'),
  'crash-loop': warning('GrapevineNodeCrashLooping', 'a-node-keeps-crashing'),
  'not-ready': warning('GrapevineNodeNotReady', 'a-node-is-not-ready'),
  'link-down': warning('GrapevineLinkMissing', 'network-partition-between-nodes'),
  'etcd-member-down': warning('GrapevineEtcdMemberDown', 'an-etcd-member-is-down'),
  'etcd-writes-paused': warning('GrapevineEtcdWritesPaused', 'subscription-writes-to-etcd-are-paused'),
  overload: warning('GrapevineOverloaded', 'a-node-is-overloaded'),
  'replica-lagging': warning('GrapevineCopyBehind', 'a-replica-is-lagging'),
  'under-replicated': warning('GrapevineUnderReplicated', 'a-replica-is-lagging'),
  'replica-set-aside': warning('GrapevineReplicaSetAside', 'a-replica-was-set-aside'),
  'data-damaged': warning('GrapevineDiskDamaged', 'stored-data-is-damaged'),
  'clock-ahead': warning('GrapevineClockAhead', 'a-clock-jumps'),
  'clock-behind': warning('GrapevineClockBehind', 'a-clock-jumps'),
  certificate: warning('GrapevineCertificateRenewalDue', 'a-tls-certificate-expires'),
  'etcd-certificate': warning('GrapevineEtcdCertificateExpires', 'an-etcd-certificate-expires'),
  'sessions-ended-early': warning('GrapevineSessionsEndedEarly', 'offline-sessions-end-early'),
  'messages-lost': warning('GrapevineMessagesLost', 'messages-were-lost'),
  'queue-unconsumed': warning('GrapevineQueueIdle', 'a-durable-queue-is-backing-up'),
  'dead-letters': warning('GrapevineDeadLetters', 'messages-were-dead-lettered'),
  'connector-failing': warning('GrapevineConnectorFailing', 'a-connector-is-backing-up'),
  'settings-differ': warning('GrapevineSettingsDiffer', 'settings-differ-between-nodes'),
  configuration: warning('GrapevineConfiguration', 'the-configuration-needs-attention'),
} as const

export type WarningKind = keyof typeof WARNING_KINDS

/** During an upgrade, a newer node may report a kind that this version lacks. Its text must still be shown. */
export function knownKind(kind: string): WarningKind {
  return Object.hasOwn(WARNING_KINDS, kind) ? (kind as WarningKind) : 'configuration'
}

export const RUNBOOK_PATH = 'docs/operate/RUNBOOK.md'

export function warningOf(kind: WarningKind, nodes: readonly string[], message: string): HealthWarning {
  const { severity, alert, anchor } = WARNING_KINDS[kind]
  return { kind, severity, nodes: [...nodes], message, runbook: `${RUNBOOK_PATH}#${anchor}`, alert }
}

const NODES_NAMED_MAX = 5

/** Lists node ids for a message, which must stay readable in a large cluster. */
export function nodeList(nodes: readonly string[]): string {
  const others = nodes.length - NODES_NAMED_MAX
  return nodes.slice(0, NODES_NAMED_MAX).join(', ') + (others > 0 ? ` and ${others} more` : '')
}
