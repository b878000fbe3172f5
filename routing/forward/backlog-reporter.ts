/**
 * Tells senders for which subscriptions this node has no space, so that they refuse new messages for them (PROTOCOL 1.7). Once
 * acknowledged, such a message could only be deferred, and would hold up all later forwards from its sender.
 *
 * Invariant: a report lasts only while the link stays up, and either its queue refuses publishers (PROTOCOL 1.17), or its subscription
 * would add to the backlog of a node that cannot hand over.
 */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { LocalMatch, SharedTarget } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import { encodeText, frameKind } from '../wire/forward-frames.ts'
import { reportedBytes, sharedFilter } from './peer-backlogs.ts'
import type { ForwarderComponents } from './forward-context.ts'

const RECHECK_INTERVAL_MS = 500
const NO_PAYLOAD = new Uint8Array(0)

interface Report {
  /** The forward that caused the report, without its content. It is matched again to see whether the report still applies. */
  readonly probe: Publication
  readonly target: SharedTarget | undefined
  readonly byteCount: number
  readonly peers: Set<NodeId>
}

export class BacklogReporter {
  /** True while this node is in a critical shortage and no other node can take its sessions. */
  isNeeded: () => boolean = () => false
  readonly #components: ForwarderComponents
  /** By filter. */
  readonly #reports = new Map<string, Report>()
  #byteCount = 0
  #timer: Timer | undefined

  constructor(components: ForwarderComponents) {
    this.#components = components
    const reset = ({ nodeId }: { nodeId: NodeId }): void => {
      for (const { peers } of this.#reports.values()) peers.delete(nodeId)
    }
    components.transport.addPeerListener({ onPeerUp: reset, onPeerDown: reset })
  }

  /** Reports the queues that refuse publishers, if a forward from `nodeId` is for any. */
  reportRefusingQueues(nodeId: NodeId, publication: Publication): void {
    for (const match of this.#components.local.refusingQueuesOf(publication))
      this.report(nodeId, match, publication, undefined)
  }

  /** Reports a subscription that a forward from `nodeId` has matched. Returns true if that node has been told, now or earlier. */
  report(
    nodeId: NodeId,
    match: LocalMatch,
    publication: Publication,
    target: SharedTarget | undefined,
  ): boolean {
    const { transport, clock } = this.#components
    if (!transport.isUp(nodeId)) return false
    const filter = filterOf(match, publication.topic)
    let report = this.#reports.get(filter)
    if (report === undefined) {
      const byteCount = reportedBytes(filter) + publication.topic.length
      if (this.#byteCount + byteCount > limits.backlogReportBytesMax) return false
      const probe = { ...publication, payload: NO_PAYLOAD, properties: undefined, id: undefined }
      report = { probe, target, byteCount, peers: new Set() }
      this.#reports.set(filter, report)
      this.#byteCount += byteCount
      this.#timer ??= clock.repeat(RECHECK_INTERVAL_MS, () => this.#withdrawObsolete())
    }
    if (report.peers.has(nodeId)) return true
    if (!transport.send(nodeId, 'forward', encodeText(frameKind.noSpace, filter))) return false
    report.peers.add(nodeId)
    return true
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #withdrawObsolete(): void {
    const { transport, local } = this.#components
    const isNeeded = this.isNeeded()
    for (const [filter, { probe, target, byteCount, peers }] of this.#reports) {
      const backlog = [
        ...(isNeeded ? local.backlogOfForward(probe, target) : []),
        ...local.refusingQueuesOf(probe),
      ]
      if (backlog.some(match => filterOf(match, probe.topic) === filter)) continue
      const frame = encodeText(frameKind.hasSpace, filter)
      for (const nodeId of peers) if (transport.send(nodeId, 'forward', frame)) peers.delete(nodeId)
      if (peers.size > 0) continue
      this.#reports.delete(filter)
      this.#byteCount -= byteCount
    }
    if (this.#reports.size === 0) this.stop()
  }
}

/** Falls back to the topic if several of the subscriber's filters match, or if its ACL grants less than the filter. */
function filterOf({ subscriber, group, filter }: LocalMatch, topic: string): string {
  if (filter === undefined) return topic
  if (group !== undefined) return sharedFilter({ group, filter })
  return subscriber.mayRead?.(filter) === false ? topic : filter
}
