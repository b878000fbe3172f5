/** Reads the state of a simulated cluster for the checkers. */
import { decodeOwnership } from '../../coordination/records/session-record.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { sessionKeyOf } from '../../src/storage/integrity/damage-log.ts'
import { payloadKey, PAYLOADS_PREFIX } from '../../src/storage/payloads/payload-rows.ts'
import { SESSIONS_PREFIX } from '../../src/storage/session-keys.ts'
import { decodeQueueEntry } from '../../src/storage/session-record-codec.ts'
import type { FinalNodeState, OwnershipChange } from '../checkers/checker.ts'
import { History } from '../clients/history.ts'
import { SimClient } from '../clients/sim-client.ts'
import type { CrashDisk } from '../world/crash-disk.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { World } from '../world/world.ts'
import { SETTLE_STEP_MS } from './quiescence.ts'

export function finalStateOf({ service }: World, { name: nodeId, broker, disk }: SimNode): FinalNodeState {
  const memberKeys = service.state.range(coordinationKeys('sim').membersOf(nodeId)).length
  const queues = broker?.forwarder.peers.queues() ?? []
  return {
    nodeId,
    memberKeys,
    members: broker?.coordinator.members.map(member => member.nodeId) ?? [],
    sessions: Array.from(broker?.mqtt.sessions.held.values() ?? [], ({ clientId }) => clientId),
    pendingForwards: queues.reduce((sum, { waiting, outboxMessages }) => sum + waiting + outboxMessages, 0),
    unmatchedPayloads: countUnmatchedPayloads(disk),
  }
}

/** See `FinalNodeState.unmatchedPayloads`. Damaged rows that await their repair cannot be matched, so such a disk counts as 0. */
function countUnmatchedPayloads({ entries, hasRot }: CrashDisk): number {
  if (hasRot) return 0
  const referenced = new Set<string>()
  for (const [key, value] of entries) {
    if (!key.startsWith(SESSIONS_PREFIX) || sessionKeyOf(key)?.type !== 'queued') continue
    const row = decodeQueueEntry(key, value, 0)
    if ('reference' in row) referenced.add(payloadKey(row.reference))
  }
  const leaked = [...entries.keys()].filter(key => key.startsWith(PAYLOADS_PREFIX) && !referenced.has(key))
  return leaked.length + [...referenced].filter(key => !entries.has(key)).length
}

/** Returns the retained messages that a new subscriber receives from each node. */
export async function readRetained(
  world: World,
  filter: string,
): Promise<readonly ReadonlyMap<string, string>[]> {
  const readers = world.nodes.map(({ nodeId }, i) => {
    const history = new History()
    const client = new SimClient(
      {
        clock: world.clock,
        trace: world.trace,
        history,
        nodeIds: [nodeId],
        dial: (id, listener) => world.node(id).dial(listener),
      },
      {
        clientId: `reader-${filter[0]}-${i}`,
        version: 5,
        cleanStart: true,
        expirySeconds: 0,
        willDelaySeconds: undefined,
      },
      world.random(`reader ${i}`),
    )
    client.subscribe({ filter, qos: 1, barrier: 'local' })
    client.connect()
    return { client, history }
  })
  await world.clock.advance(SETTLE_STEP_MS)
  for (const { client } of readers) client.disconnect()
  return readers.map(
    ({ history }) => new Map(history.deliveries.map(({ topic, payload }) => [topic, payload])),
  )
}

export function droppedOf(world: World): Record<string, number> {
  const sum: Record<string, number> = { droppedQueueFull: 0, retainedRefused: 0 }
  for (const { broker, nodeId } of world.nodes) {
    if (broker === undefined) continue
    // Ignore `droppedQueueFull` in runs with the durable queue workload, whose queue `few` overflows by design, and with small disks.
    if (world.queues.every(({ name }) => name !== 'few') && world.backlogFloors === undefined)
      sum['droppedQueueFull'] = (sum['droppedQueueFull'] ?? 0) + broker.mqtt.stats.droppedQueueFull
    // A full node counts the retained messages of its peers that it fetches later. Invariant 10 checks that it does.
    if (world.retained.retainedBytesMax === undefined && !world.capacityOf(nodeId).hadShortage)
      sum['retainedRefused'] = (sum['retainedRefused'] ?? 0) + broker.mqtt.stats.retainedRefused
  }
  return sum
}

/** Records every session ownership written to the coordination store. */
export function watchOwnerships(world: World): OwnershipChange[] {
  const changes: OwnershipChange[] = []
  const prefix = coordinationKeys('sim').sessions
  const watch = (): void => {
    const added = world.service.watches.add(prefix, {
      onReset: () => undefined,
      onEvents: events => {
        for (const event of events) {
          const key = event.type === 'put' ? event.entry.key : event.key
          const clientId = key.slice(prefix.length).replace(/^\d+\//, '')
          const owned = event.type === 'put' ? decodeOwnership(event.entry) : undefined
          world.trace.detail(
            'store',
            `${clientId} is owned by ${owned === undefined ? 'nobody' : owned.node}`,
          )
          if (event.type !== 'put' || owned === undefined) continue
          changes.push({
            clientId,
            nodeId: owned.node,
            epoch: owned.token.epoch,
            tokenRevision: owned.token.revision,
            modRevision: owned.modRevision,
            atMs: world.clock.now(),
          })
        }
      },
    })
    added.start()
  }
  watch()
  world.onStoreReplaced = watch
  return changes
}
