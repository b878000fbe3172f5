import { shapeOfSummary } from '../../core/filter-shape.ts'
import type { NodeId } from '../../core/ids.ts'
import type { RemoteGroup } from '../../core/ports/routing.ts'
import { isPartitionRoute } from '../../core/queues/queue-partitions.ts'
import { filterOfOffline } from '../../core/shared-members.ts'
import { FilterTable } from './filter-table.ts'
import type { RemoteNode } from './remote-node.ts'

export interface RemotePattern {
  readonly filter: string
  /** Nodes with ordinary subscriptions. */
  readonly nodes: RemoteNode[]
  readonly groups: Map<string, RemotePatternGroup>
  /** Queue partitions by `partitionRoute`. */
  readonly parts: Map<string, RemotePatternGroup>
  /**
   * By `shapeOf`: the nodes that announced `filter` as a cover (PROTOCOL 8.5) for wildcard filters of that shape in their Bloom filter. A
   * cover matches every topic that the covered filters match.
   */
  summaries: Map<string, RemoteNode[]> | undefined
}

interface RemotePatternGroup extends RemoteGroup {
  readonly members: Map<NodeId, number>
  offline?: Map<NodeId, number> | undefined
  readonly nodes: RemoteNode[]
}

/**
 * The patterns of all other nodes by filter: verbatim wildcard filters, wildcard summaries, shared subscriptions and queue partitions.
 * Invariant: every pattern has at least one node.
 */
export class RemotePatterns {
  /** Number of distinct shared subscriptions and partition filters. */
  groupCount = 0
  readonly #patterns: FilterTable<RemotePattern>

  constructor(secret: number) {
    this.#patterns = new FilterTable(secret)
  }

  get size(): number {
    return this.#patterns.size
  }

  /** Sets the node's member count; 0 removes the node's entry. `group` is empty for ordinary subscriptions. */
  set(node: RemoteNode, group: string, announced: string, members: number): void {
    const offline = filterOfOffline(announced)
    const filter = offline ?? announced
    let pattern = this.#patterns.get(filter)
    if (pattern === undefined) {
      if (members === 0) return
      pattern = { filter, nodes: [], groups: new Map(), parts: new Map(), summaries: undefined }
      this.#patterns.set(filter, pattern)
    }
    const shape = shapeOfSummary(group)
    if (group === '') put(pattern.nodes, node, members > 0)
    else if (shape !== undefined) setSummary(pattern, node, shape, members > 0)
    else this.#setMembers(pattern, node, group, members, offline !== undefined)
    const { nodes, groups, parts, summaries } = pattern
    if (nodes.length + groups.size + parts.size + (summaries?.size ?? 0) === 0) this.#patterns.delete(filter)
  }

  /** Appends the matching patterns. Returns false if the search stopped after `visitsMax` steps. */
  match(topic: string, into: RemotePattern[], visitsMax: number): boolean {
    return this.#patterns.match(topic, into, visitsMax)
  }

  /** Creates the group with its first count, and deletes it with its last. `isOffline` selects the count of offline members. */
  #setMembers(
    pattern: RemotePattern,
    node: RemoteNode,
    name: string,
    members: number,
    isOffline: boolean,
  ): void {
    const groups = isPartitionRoute(name) ? pattern.parts : pattern.groups
    let group = groups.get(name)
    if (group === undefined) {
      if (members === 0) return
      group = { group: name, filter: pattern.filter, members: new Map(), nodes: [] }
      groups.set(name, group)
      this.groupCount++
    }
    if (!isOffline) put(group.nodes, node, members > 0)
    const counts = isOffline ? (group.offline ??= new Map()) : group.members
    if (members > 0) counts.set(node.nodeId, members)
    else counts.delete(node.nodeId)
    if (group.offline?.size === 0) group.offline = undefined
    if (group.members.size > 0 || group.offline !== undefined) return
    groups.delete(name)
    this.groupCount--
  }
}

function setSummary(pattern: RemotePattern, node: RemoteNode, shape: string, isIn: boolean): void {
  const summaries = (pattern.summaries ??= new Map<string, RemoteNode[]>())
  const nodes = summaries.get(shape) ?? []
  put(nodes, node, isIn)
  if (nodes.length > 0) summaries.set(shape, nodes)
  else summaries.delete(shape)
}

function put(nodes: RemoteNode[], node: RemoteNode, isIn: boolean): void {
  const at = nodes.indexOf(node)
  if (isIn && at === -1) nodes.push(node)
  else if (!isIn && at !== -1) nodes.splice(at, 1)
}
