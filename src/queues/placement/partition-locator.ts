/** Finds out which nodes may own a partition, which one does, and whether this node routes to it. It changes nothing. */
import type { CoordinationContext } from '../../../coordination/coordination-context.ts'
import type { Coordinator } from '../../../coordination/coordinator.ts'
import { decodeOwnership, type StoredOwnership } from '../../../coordination/records/session-record.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import { readsRetained } from '../../../core/ports/bridges.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { RemoteIndex } from '../../../core/ports/routing.ts'
import { queueClientId, queueNameOf, queuePrefix } from '../../../core/queues/queue-names.ts'
import { partitionRoute } from '../../../core/queues/queue-partitions.ts'
import type { HeldSessions } from '../../mqtt/session/held-sessions.ts'
import type { QueueRecords } from '../queue-records.ts'

interface LocatorPorts extends Pick<CoordinationContext, 'nodeId' | 'store' | 'keys'> {
  readonly coordinator: Pick<Coordinator, 'members'>
  readonly transport: Pick<PeerTransport, 'isUp' | 'capabilities'>
  readonly routing: { readonly remote: RemoteIndex }
  readonly records: QueueRecords
  readonly held: () => HeldSessions
  readonly isDisowned: (clientId: ClientId) => boolean
}

export class PartitionLocator {
  readonly #ports: LocatorPorts

  constructor(ports: LocatorPorts) {
    this.#ports = ports
  }

  /** The members on which a partition may be placed. */
  candidates(): readonly NodeId[] {
    const { coordinator, transport, nodeId } = this.#ports
    return coordinator.members
      .filter(member => member.state === 'ready')
      .filter(member => member.nodeId === nodeId || transport.capabilities.wasLinked(member.nodeId))
      .map(member => member.nodeId)
  }

  /** Returns the drain target for a session: `preferred`, unless the session is a connector partition that only another target can run. */
  drainTarget(clientId: string, preferred: NodeId, targets: readonly NodeId[]): NodeId {
    const declaration = this.#ports.records.parts.get(queueNameOf(clientId) ?? '')
    if (declaration === undefined) return preferred
    return [preferred, ...targets].find(target => this.canOwn(target, declaration)) ?? preferred
  }

  /** A bridge or a link needs a member with a retained index of its own. Other queues stay off dedicated index workers. */
  canOwn(member: NodeId, { connector }: QueueDeclaration): boolean {
    const { retainedRole, isDedicated } =
      this.#ports.coordinator.members.find(({ nodeId }) => nodeId === member) ?? {}
    return readsRetained(connector) ? retainedRole === undefined : isDedicated !== true
  }

  /** Resolves to the owner of a declared partition, if that is this node or is linked to it. */
  async find(name: string): Promise<NodeId | undefined> {
    const { nodeId, transport } = this.#ports
    if (!this.#ports.records.parts.has(name)) return undefined
    const owner = await this.ownerOf(queueClientId(name))
    if (owner === undefined || owner === nodeId) return owner
    return transport.isUp(owner) ? owner : undefined
  }

  async ownerOf(clientId: string): Promise<NodeId | undefined> {
    return (await this.recordOf(clientId))?.node
  }

  async recordOf(clientId: string): Promise<StoredOwnership | undefined> {
    const { entry } = await this.#ports.store.get(this.#ports.keys.session(clientId))
    return entry && decodeOwnership(entry)
  }

  /** Resolves to true if the queue is declared, and this node routes messages to all its current partitions. */
  async isRouted(name: string): Promise<boolean> {
    const { records, routing, isDisowned } = this.#ports
    const queue = records.get(name)
    if (queue === undefined) return false
    const { remote } = routing
    const held = this.#ports.held()
    const topic = `${queuePrefix(name)}any`
    for (const partition of records.partsOf(name)) {
      if (partition.part !== undefined && partition.part.resizeNumber !== (queue.resizeNumber ?? 0)) continue
      const clientId = queueClientId(partition.name)
      const session = isDisowned(clientId) ? undefined : held.get(clientId)
      // A partition that was restored from disk stores messages even before it is opened.
      if (session?.subscriptions.get(`${queuePrefix(name)}#`) !== undefined) continue
      const route = partitionRoute(partition)
      if (remote.matchParts(topic).some(({ group }) => group === route)) continue
      // These nodes are sent the queue's messages, but perhaps for a consumer group, or only because their interest is unknown.
      const targets = [...(route === undefined ? remote.match(topic) : remote.unknownNodes)]
      const owner = targets.length === 0 ? undefined : await this.ownerOf(clientId).catch(() => undefined)
      if (owner === undefined || !targets.includes(owner)) return false
    }
    return true
  }
}
