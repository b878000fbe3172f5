/**
 * Explains where a message would be routed and lists the known routes, using the live routing structures.
 *
 * It publishes nothing, advances no shared-subscription rotation and changes no route cache. Invariant: an explanation matches how a
 * publication in the same event-loop turn would be routed, with these exceptions:
 * - A retained message goes to every cluster member, at once or in a batch.
 * - A partitioned queue gets the message only on the node that owns the message's partition.
 * - At QoS ≥ 1, a shared subscription with no available connected member may be tried first on a node whose subscriptions are unknown.
 */
import type { HashedRemoteIndex, RemoteMatch } from '../../../routing/index/remote-index.ts'
import type { RemoteNode } from '../../../routing/index/remote-node.ts'
import type { Prediction, SharedGroups } from '../../../routing/index/shared-groups.ts'
import type { TrieLocalIndex } from '../../../routing/index/local-index.ts'
import type { ClientId, Incarnation, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { ClientRights } from '../../../core/ports/access-policy.ts'
import type {
  LocalMatch,
  RemoteGroup,
  RemoteInterestStatus,
  SharedGroup,
} from '../../../core/ports/routing.ts'
import type {
  ExplainQuery,
  Explanation,
  FilterHolder,
  GroupChoice,
  LocalRecipient,
  NodeRoutes,
  RecipientNode,
  RefusingGroup,
  RouteReason,
  RoutesQuery,
  RouteTable,
  RoutingControl,
} from '../../schemas/admin/routing-control.ts'
import type { Publication } from '../../../core/publication.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { payloadBytesOf } from '../../../core/retained/retained-entry.ts'
import type { Timeline } from '../../../core/timeline.ts'
import { hasWildcard, isSharedFilter, topicFilterFault, topicNameFault } from '../../../core/topic.ts'
import type { ForwardQueueStatus } from '../../../routing/forward/forwarder-stats.ts'
import { nodeList } from '../../health/warning-kinds.ts'
import { brokerMessage } from '../../mqtt/own-publications.ts'
import { packetBytesAt, predictDelivery, predictRefusal } from './predict-delivery.ts'

interface InspectedNode {
  readonly nodeId: NodeId
  readonly topicLevelsMax: number
  readonly packetBytesMax: number
  readonly acceptTimeoutMs: number
  readonly localIndex: TrieLocalIndex
  readonly remoteIndex: HashedRemoteIndex
  readonly sharedGroups: SharedGroups
  readonly interest: { readonly sequence: number; status(): readonly RemoteInterestStatus[] }
  readonly retained: { match(filter: string): readonly Publication[] }
  readonly timeline: Pick<Timeline, 'wallAt'>
  readonly transport: { isUp(nodeId: NodeId): boolean }
  readonly peers: { queues(): readonly ForwardQueueStatus[] }
  /** True if a session's full queue drops its oldest message. */
  readonly dropsOldest: boolean
  /** Returns undefined unless the client's session is on this node. */
  rightsOf(clientId: ClientId): Pick<ClientRights, 'mayWrite'> | undefined
  incarnation(): Incarnation | undefined
  mayAcknowledge(): boolean
}

export class RoutingInspector implements RoutingControl {
  readonly #node: InspectedNode

  constructor(node: InspectedNode) {
    this.#node = node
  }

  topicFault(topic: string): string | undefined {
    return topicNameFault(topic, this.#node.topicLevelsMax)
  }

  filterFault(filter: string): string | undefined {
    const { group, filter: rest } = sharedParts(filter)
    if (isSharedFilter(filter) && (group === '' || hasWildcard(group)))
      return 'has no valid shared subscription group name'
    return topicFilterFault(rest, this.#node.topicLevelsMax)
  }

  explain(query: ExplainQuery): Explanation {
    const { topic, qos } = query
    const found = this.#node.remoteIndex.reasonsFor(topic)
    const nodes = this.#recipientNodes(found)
    const local = this.recipients(query)
    const groups = this.#groupChoices(query, found)
    return {
      topic,
      qos,
      local,
      nodes: bounded(nodes),
      groups: bounded(groups),
      nodesLeftOut: this.#node.remoteIndex.nodes.size - nodes.length,
      retained: this.#retained(topic),
      waitsFor: qos === 0 ? [] : [...this.#waitsFor(nodes, local.total), ...this.#waitsForGroups(groups)],
    }
  }

  routes({ node: nodeId, offset, limit }: RoutesQuery): RouteTable {
    const { remoteIndex, localIndex } = this.#node
    const nodes = this.#nodeRoutes()
    const wanted = nodes.filter(node => nodeId === undefined || node.nodeId === nodeId)
    const items: RouteTable['patterns']['list'] = []
    let passed = 0
    for (const { nodeId: name, self, patterns } of wanted) {
      if (passed + patterns > offset && items.length < limit) {
        const all = self ? ownPatterns(localIndex) : (remoteIndex.nodes.get(name)?.subscriptions() ?? [])
        let at = passed
        for (const { group, filter, members } of all) {
          if (at++ < offset) continue
          items.push({ nodeId: name, group: group === '' ? null : group, filter, members })
          if (items.length === limit) break
        }
      }
      passed += patterns
    }
    return { nodes, patterns: { list: items, offset, total: passed } }
  }

  holders(filter: string): readonly FilterHolder[] {
    const { localIndex, remoteIndex, nodeId } = this.#node
    const { group, filter: rest } = sharedParts(filter)
    const holders: FilterHolder[] = []
    const own =
      group === '' ? Number(localIndex.hasFilter(rest)) : (localIndex.sharedGroup(group, rest)?.size ?? 0)
    if (own > 0) holders.push({ nodeId, self: true, members: own, certain: true, falsePositiveRate: 0 })
    const hashed = group === '' ? remoteIndex.holdersOfHashed(rest) : []
    for (const node of remoteIndex.nodes.values()) {
      const members = node.membersOf(group, rest)
      const holder = { nodeId: node.nodeId, self: false }
      if (members > 0) holders.push({ ...holder, members, certain: true, falsePositiveRate: 0 })
      else if (hashed.includes(node)) {
        const falsePositiveRate = node.table?.falsePositiveRate ?? 0
        holders.push({ ...holder, members: 1, certain: false, falsePositiveRate })
      }
    }
    return holders
  }

  allowsPublisher({ topic, qos, publisher }: ExplainQuery): boolean | undefined {
    return this.#node.rightsOf(publisher)?.mayWrite(topic, qos, false)
  }

  sizeFault(query: ExplainQuery): string | undefined {
    const { packetBytesMax } = this.#node
    const packetBytes = packetBytesAt(query.qos, messageOf(query))
    if (packetBytes <= packetBytesMax) return undefined
    return `a packet of ${packetBytes} bytes exceeds mqtt.packetBytesMax (${packetBytesMax}), so the publisher is disconnected`
  }

  refusingGroups(query: ExplainQuery): RefusingGroup[] {
    const { nodeId, localIndex } = this.#node
    const message = messageOf(query)
    const refusing = [...localIndex.groupsFor(query.topic)].flatMap(local => {
      const refusal = predictRefusal(local, message)
      return refusal === undefined ? [] : { nodeId, group: local.group, filter: local.filter, refusal }
    })
    return bounded(refusing).list
  }

  recipients(query: ExplainQuery): Explanation['local'] {
    const { topic, qos, publisher } = query
    const found = new Map<LocalMatch['subscriber'], LocalRecipient>()
    const others = new Set<LocalMatch['subscriber']>()
    const subscriptions = this.#node.localIndex.subscriptionsFor(topic)
    for (const { subscriber, filter, qos: subscribed, noLocal } of subscriptions) {
      const before = found.get(subscriber)
      if (before === undefined && found.size >= limits.explainedItemsMax) {
        others.add(subscriber)
        continue
      }
      const filters = before?.filters ?? []
      if (filters.length < limits.explainedReasonsMax) filters.push(filter)
      const highest = Math.max(before?.qos ?? 0, Math.min(qos, subscribed)) as typeof qos
      const hasNoLocal = noLocal && before?.noLocal !== false
      found.set(subscriber, {
        clientId: subscriber.clientId,
        filters,
        qos: highest,
        noLocal: hasNoLocal,
        skipped: hasNoLocal && publisher !== '' && subscriber.clientId === publisher,
        denied: before?.denied ?? subscriber.mayRead?.(topic) === false,
      })
    }
    const message = messageOf(query)
    const clients = Array.from(found, ([subscriber, client]) => ({
      ...client,
      ...predictDelivery(subscriber, client, message, this.#node.dropsOldest),
    }))
    return { clients, total: found.size + others.size }
  }

  #recipientNodes({ patterns, isComplete, exact, unknown }: RemoteMatch): RecipientNode[] {
    const { remoteIndex } = this.#node
    const reasons = new Map<RemoteNode, RouteReason[]>()
    const add = (node: RemoteNode, reason: RouteReason): void => {
      reasons.getOrInsert(node, []).push(reason)
    }
    for (const node of unknown) add(node, { kind: 'unknown' })
    for (const node of exact) {
      add(node, { kind: 'exact', falsePositiveRate: node.table?.falsePositiveRate ?? 0 })
    }
    for (const { filter, nodes, parts } of patterns) {
      const withParts = [...parts.values()].flatMap(part => part.nodes)
      for (const node of new Set([...nodes, ...withParts])) add(node, { kind: 'pattern', filter })
    }
    for (const { filter, groups } of patterns) {
      for (const { group, nodes: holders } of groups.values()) {
        for (const node of holders) {
          if (isComplete && !reasons.has(node)) continue // reported under `groups`, as it matches only by a shared subscription
          add(node, { kind: 'group', group, filter, members: node.membersOf(group, filter) })
        }
      }
    }
    if (!isComplete) {
      for (const node of remoteIndex.nodes.values()) if (node.wildcards > 0) add(node, { kind: 'cut' })
    }
    const routes = this.#peerRoutes()
    return [...reasons]
      .map(([node, all]) => ({
        ...routes(node),
        reasons: all.slice(0, limits.explainedReasonsMax),
        reasonsLeftOut: Math.max(0, all.length - limits.explainedReasonsMax),
      }))
      .sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
  }

  /** Returns a function that describes a peer, using one snapshot of the interest and queue status. */
  #peerRoutes(): (node: RemoteNode) => Omit<RecipientNode, 'reasons' | 'reasonsLeftOut'> {
    const { interest, peers, transport } = this.#node
    const interests = new Map(interest.status().map(status => [status.nodeId, status]))
    const queues = new Map(peers.queues().map(queue => [queue.nodeId, queue]))
    return ({ nodeId, isKnown }) => {
      const status = interests.get(nodeId)
      const queue = queues.get(nodeId)
      return {
        nodeId,
        incarnation: status?.incarnation ?? null,
        sequence: status?.sequence ?? null,
        known: isKnown,
        presence: queue?.presence ?? 'forgotten',
        linkUp: transport.isUp(nodeId),
        waiting: queue?.waiting ?? 0,
        outboxMessages: queue?.outboxMessages ?? 0,
        outboxBytes: queue?.outboxBytes ?? 0,
        throughOutbox: queue?.isThroughOutbox ?? false,
      }
    }
  }

  #groupChoices(query: ExplainQuery, { patterns, isComplete }: RemoteMatch): GroupChoice[] {
    const { localIndex, sharedGroups } = this.#node
    const groups = new Map<string, { local?: SharedGroup; remote?: RemoteGroup }>()
    for (const local of localIndex.groupsFor(query.topic))
      groups.set(`${local.group}/${local.filter}`, { local })
    for (const remote of patterns.flatMap(pattern => [...pattern.groups.values()])) {
      const key = `${remote.group}/${remote.filter}`
      groups.set(key, { ...groups.get(key), remote })
    }
    const publication = messageOf(query)
    return [...groups.values()].map(({ local, remote }) => {
      const prediction = sharedGroups.predict({ local, remote }, publication)
      const members = prediction.members.map(({ isConnected, isLive, ...node }) => ({
        ...node,
        connected: isConnected,
        live: isLive,
      }))
      const chosenNode = isComplete ? (prediction.node ?? null) : null
      const ticket = sharedGroups.tickets.predict(publication)
      const isRefusedHere = local !== undefined && predictRefusal(local, publication) !== undefined
      const next =
        prediction.strategy === 'random' || isRefusedHere
          ? undefined
          : local?.peek(ticket, undefined, publication, ticket !== undefined)
      const clientHere = next?.subscriber.clientId ?? null
      const chosenClient = chosenNode === this.#node.nodeId ? clientHere : null
      const { group: name, filter } = (local ?? remote) as SharedGroup | RemoteGroup
      const because = isComplete ? reasonOf(prediction, local !== undefined, publication) : CUT
      return { group: name, filter, members, chosenNode, chosenClient, clientHere, because }
    })
  }

  #retained(topic: string): Explanation['retained'] {
    const [message] = this.#node.retained.match(topic)
    if (message === undefined) return null
    const bytes = payloadBytesOf(message as RetainedEntry)
    const { qos, expiresAtMs } = message
    const isLasting = expiresAtMs === undefined
    return { bytes, qos, expiresAtMs: isLasting ? null : this.#node.timeline.wallAt(expiresAtMs) }
  }

  #waitsFor(nodes: readonly RecipientNode[], localRecipients: number): string[] {
    const { peers, acceptTimeoutMs } = this.#node
    const waits: string[] = []
    if (!this.#node.mayAcknowledge())
      waits.push('the lease of this node: the node is suspended and acknowledges nothing')
    const queues = new Map(peers.queues().map(queue => [queue.nodeId, queue]))
    const full = nodes.filter(({ nodeId }) => queues.get(nodeId)?.isFull === true)
    if (full.length > 0)
      waits.push(`space in the forward queue to ${names(full)}: the publisher is paused until then`)
    if (localRecipients > 0) waits.push('this node to store it for its persistent sessions')
    const direct = nodes.filter(({ presence, throughOutbox }) => presence === 'member' && !throughOutbox)
    const stored = nodes.filter(({ presence, throughOutbox }) => presence === 'away' || throughOutbox)
    if (direct.length > 0) {
      waits.push(
        `${names(direct)} to accept it or, after ${acceptTimeoutMs} ms, this node to spool it to disk`,
      )
    }
    if (stored.length > 0)
      waits.push(`this node to spool it to disk for ${names(stored)} (lagging or offline)`)
    return waits
  }

  #waitsForGroups(groups: readonly GroupChoice[]): string[] {
    const { nodeId } = this.#node
    return groups.slice(0, limits.explainedReasonsMax).map(({ group, filter, chosenNode }) => {
      const who =
        chosenNode === null ? 'the chosen member' : chosenNode === nodeId ? 'this node’s store' : chosenNode
      return `${who} to accept it for $share/${group}/${filter}`
    })
  }

  #nodeRoutes(): NodeRoutes[] {
    const { nodeId, localIndex, remoteIndex, interest } = this.#node
    const statuses = new Map(interest.status().map(status => [status.nodeId, status]))
    const { filterCount, groupCount, partitionFilterCount, partitionOnlyFilters } = localIndex
    const wildcards = localIndex.wildcardFilterCount - [...partitionOnlyFilters].filter(hasWildcard).length
    const self: NodeRoutes = {
      nodeId,
      self: true,
      incarnation: this.#node.incarnation() ?? null,
      sequence: interest.sequence,
      known: true,
      member: this.#node.incarnation() !== undefined,
      patterns: wildcards + groupCount + partitionFilterCount,
      exactFilters: filterCount - partitionOnlyFilters.size - wildcards - groupCount,
      table: null,
    }
    const others = [...remoteIndex.nodes.values()].map((node): NodeRoutes => {
      const status = statuses.get(node.nodeId)
      const { table } = node
      return {
        nodeId: node.nodeId,
        self: false,
        incarnation: status?.incarnation ?? null,
        sequence: status?.sequence ?? null,
        known: node.isKnown,
        member: status !== undefined,
        patterns: node.patternCount,
        exactFilters: status === undefined ? null : Math.max(0, status.filters - node.patternCount),
        table: table === undefined ? null : { ...table, load: table.setPositions / 2 ** table.bits },
      }
    })
    return [self, ...others.sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1))]
  }
}

const CUT =
  'too many wildcards to search for groups: every node with a wildcard delivers it to one of its own members'

function reasonOf(
  { strategy, members, node }: Prediction,
  isHere: boolean,
  { publisher, qos }: Publication,
): string {
  if (qos === 0 && !members.some(({ isLive, isConnected }) => isLive && isConnected))
    return 'not delivered: no member is connected, and QoS 0 is not queued'
  const live = members.filter(({ isLive }) => isLive)
  if (members.length > 0 && live.length === 0)
    return 'all nodes with a member are offline: it is spooled for one of them'
  if (live.length === 1) return 'the only node with a member'
  const connected = live.filter(({ isConnected }) => isConnected)
  if (connected.length === 0) return 'no member is connected: it is queued for an offline member'
  if (connected.length === 1) return 'the only node where a member is connected'
  switch (strategy) {
    case 'local-first':
      return isHere ? 'local members are preferred' : 'no local member: round robin over the other nodes'
    case 'sticky':
      return publisher === ''
        ? 'the same member for each publisher; shown for a publisher without a client id'
        : 'always the same member for this publisher'
    case 'hash-topic':
      return 'always the same member for this topic'
    case 'random':
      return 'random for each message, weighted by number of members'
    default:
      return node === undefined
        ? 'round robin, weighted by number of members; the first message picks a random start'
        : 'round robin, weighted by number of members'
  }
}

function messageOf({ topic, qos, publisher, bytes = 0 }: ExplainQuery): Publication {
  return { ...brokerMessage(topic, '', qos, false), payload: new Uint8Array(bytes), publisher }
}

function bounded<T>(all: readonly T[]): { list: T[]; total: number } {
  return { list: all.slice(0, limits.explainedItemsMax), total: all.length }
}

/** Splits a subscription filter into group and topic filter. The group is empty unless the subscription is shared. */
function sharedParts(filter: string): { readonly group: string; readonly filter: string } {
  if (!isSharedFilter(filter)) return { group: '', filter }
  const [, group = '', ...rest] = filter.split('/')
  return { group, filter: rest.join('/') }
}

function* ownPatterns(
  index: TrieLocalIndex,
): Iterable<{ readonly group: string; readonly filter: string; readonly members: number }> {
  for (const filter of index.wildcardFilters())
    if (!index.partitionOnlyFilters.has(filter)) yield { group: '', filter, members: 1 }
  yield* index.groups()
}

function names(nodes: readonly RecipientNode[]): string {
  return nodeList(nodes.map(({ nodeId }) => nodeId))
}
