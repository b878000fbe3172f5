import type { DiskShare } from '../../core/disk-share.ts'
import type { NodeId } from '../../core/ids.ts'
import type { LatencyHistogram } from '../../core/latency-histogram.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Capacity } from '../../core/ports/capacity.ts'
import type { ControlRelay } from '../../core/ports/control-relay.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { PlainPacketReader } from '../../core/ports/plain-packet-reader.ts'
import type { OutboxJournal } from '../../core/ports/storage/outbox-journal.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { LocalRouter } from '../local-router.ts'
import type { ForwarderStats } from './forwarder-stats.ts'

export interface ForwarderComponents extends ClockAndLogger {
  /** True if that node has confirmed on its current link that it has this node's interest. If omitted, all nodes count as confirmed. */
  readonly isKnownTo?: (nodeId: NodeId) => boolean
  readonly transport: PeerTransport
  readonly relay?: ControlRelay
  readonly local: LocalRouter
  readonly packets: PlainPacketReader
  readonly journal: Pick<SessionJournal, 'appended' | 'committed' | 'onCommitted' | 'isBacklogged'>
  readonly outboxJournal: OutboxJournal
  readonly room: Pick<Capacity, 'isCritical' | 'isDepleted' | 'isReserveSpent'>
  readonly diskShare: DiskShare
  readonly timeline: Pick<Timeline, 'now'>
  /** Seeds the hashes of topic filters. */
  readonly secret: number
}

/** The components, plus the statistics that the parts of a `PeerForwarder` share. */
export interface ForwardContext extends ForwarderComponents {
  readonly stats: ForwarderStats
  /** Time from queueing to acceptance, for publications that did not use an outbox. */
  readonly latency: LatencyHistogram
}
