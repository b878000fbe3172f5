import type { NodeId } from '../../../core/ids.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { LocalIndex, RemoteIndex } from '../../../core/ports/routing.ts'
import { resizeMarkerTopic } from '../../../core/queues/queue-names.ts'
import { partitionRoute, partsOf } from '../../../core/queues/queue-partitions.ts'
import type { OwnedQueuesPorts } from './owned-queues.ts'

interface BalancerPorts extends Pick<OwnedQueuesPorts, 'nodeId' | 'clock' | 'candidates' | 'canOwn'> {
  readonly local: Pick<LocalIndex, 'hasPart'>
  readonly remote: Pick<RemoteIndex, 'matchParts'>
  readonly queues: () => Iterable<QueueDeclaration>
  /** The partitions that are open on this member, although `canOwn` is false for it. */
  readonly misplaced: () => readonly QueueDeclaration[]
  /** False if the member is full or close to it. */
  readonly hasHeadroom: (member: NodeId) => boolean
  readonly migrate: (partition: string, to: NodeId) => Promise<void>
}

/** Membership must be stable for this long, so that partitions are not moved while nodes are still joining or leaving. */
const SETTLED_MS = 10_000

/**
 * Rebalances partitions until, for each queue, the nodes' partition counts differ by at most one. Call the result periodically. It migrates
 * all misplaced partitions, and at most one other once membership is stable.
 */
export function partitionBalancer(ports: BalancerPorts): () => void {
  const { nodeId, clock, local, remote, candidates, queues, canOwn, hasHeadroom, migrate } = ports
  let lastMembers = ''
  let sinceMs = 0
  let isMigrating = false
  let evictionCount = 0

  return () => {
    const members = candidates().toSorted()
    for (const partition of ports.misplaced()) evict(partition, members)
    if (members.join() !== lastMembers) {
      lastMembers = members.join()
      sinceMs = clock.now()
    }
    if (isMigrating || members.length < 2 || clock.now() - sinceMs < SETTLED_MS) return
    for (const declaration of queues()) {
      const move = moveFor(
        declaration,
        members.filter(member => canOwn(member, declaration)),
      )
      if (move === undefined) continue
      isMigrating = true
      void migrate(...move).finally(() => {
        isMigrating = false
      })
      return
    }
  }

  /** Takes the targets in turn, so that one that refuses cannot block the partition. */
  function evict(partition: QueueDeclaration, members: readonly NodeId[]): void {
    const able = members.filter(member => canOwn(member, partition))
    const targets = able.some(hasHeadroom) ? able.filter(hasHeadroom) : able
    const target = targets[(members.indexOf(nodeId) + evictionCount++) % targets.length]
    if (target !== undefined) void migrate(partition.name, target)
  }

  /** Returns a partition to migrate and its target, if the queue is unbalanced and this node owns the most (highest id on a tie). */
  function moveFor(
    declaration: QueueDeclaration,
    members: readonly NodeId[],
  ): readonly [partition: string, to: NodeId] | undefined {
    const { name, partitions = 1, resizeNumber = 0 } = declaration
    if (partitions === 1 || members.length < 2) return undefined
    const elsewhere = new Map(
      remote.matchParts(resizeMarkerTopic(name)).map(({ group, members }) => [group, members]),
    )
    const held = new Map(members.map(member => [member, [] as string[]]))
    for (const part of partsOf(declaration)) {
      if (part.part?.resizeNumber !== resizeNumber) continue
      const route = partitionRoute(part) ?? ''
      const holders = [...(elsewhere.get(route)?.keys() ?? [])]
      if (local.hasPart(route, resizeMarkerTopic(name))) holders.push(nodeId)
      const [holder] = holders
      // Leave the queue alone while one of its partitions is migrating or has no ready owner.
      if (holder === undefined || holders.length > 1 || !held.has(holder)) return undefined
      held.get(holder)?.push(part.name)
    }
    const byCount = [...held].sort((a, b) => a[1].length - b[1].length)
    const target = byCount.find(([member]) => hasHeadroom(member))
    if (target === undefined) return undefined
    const [to, least] = target
    const [from, most] = byCount.at(-1)!
    const partition = most.at(-1)
    return from === nodeId && partition !== undefined && most.length - least.length > 1
      ? [partition, to]
      : undefined
  }
}
