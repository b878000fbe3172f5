/** The subscriptions for which other nodes have reported that they have no space (NO_SPACE in WIRE.md). Reports end with their link. */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { SharedTarget } from '../../core/ports/routing.ts'
import { FilterTable } from '../index/filter-table.ts'
import { decodeFilter, frameKind } from '../wire/forward-frames.ts'

const BYTES_PER_LEVEL = 64
const REPORTED = {}

/** The size of a filter for `limits.backlogReportBytesMax`. */
export function reportedBytes(filter: string): number {
  return filter.length + BYTES_PER_LEVEL * filter.split('/').length
}

export function sharedFilter({ group, filter }: SharedTarget): string {
  return `$share/${group}/${filter}`
}

export class PeerBacklogs {
  readonly #secret: number
  readonly #byNode = new Map<NodeId, { readonly filters: FilterTable<object>; byteCount: number }>()

  /** For `secret`, see `FilterTable`. */
  constructor(transport: Pick<PeerTransport, 'addPeerListener'>, secret: number) {
    this.#secret = secret
    const reset = ({ nodeId }: PeerAddress): void => void this.#byNode.delete(nodeId)
    transport.addPeerListener({ onPeerUp: reset, onPeerDown: reset })
  }

  get isEmpty(): boolean {
    return this.#byNode.size === 0
  }

  /** Handles NO_SPACE or HAS_SPACE. Returns false if the frame is malformed or the node has exceeded the limit. */
  take(nodeId: NodeId, frame: Uint8Array): boolean {
    const filter = decodeFilter(frame)
    if (filter === undefined) return false
    const reports = this.#byNode.get(nodeId) ?? { filters: new FilterTable(this.#secret), byteCount: 0 }
    const { filters } = reports
    const before = filters.size
    if (frame[0] === frameKind.noSpace) filters.set(filter, REPORTED)
    else filters.delete(filter)
    reports.byteCount += (filters.size - before) * reportedBytes(filter)
    if (filters.size === 0) this.#byNode.delete(nodeId)
    else this.#byNode.set(nodeId, reports)
    return reports.byteCount <= limits.backlogReportBytesMax
  }

  /** Returns a node that has no space for one of the topic's ordinary subscriptions or queues. */
  nodeFor(topic: string): NodeId | undefined {
    const matched: object[] = []
    for (const [nodeId, { filters }] of this.#byNode) {
      filters.match(topic, matched, limits.wildcardVisitsMax)
      if (matched.length > 0) return nodeId
    }
    return undefined
  }

  hasGroup(nodeId: NodeId, target: SharedTarget): boolean {
    return this.#byNode.get(nodeId)?.filters.get(sharedFilter(target)) !== undefined
  }
}
