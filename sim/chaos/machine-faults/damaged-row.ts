import type { Random } from '../../../core/ports/random.ts'
import { isSealed } from '../../../src/storage/integrity/row-kinds.ts'
import type { CrashDisk } from '../../world/crash-disk.ts'
import type { MachineFault } from './machine-fault.ts'

const POLL_MS = 20
/** Several passes of the background verification. */
const REPAIR_MS = 60_000

/**
 * The checkers tolerate no loss, so the damage lasts only while a good copy is within reach. If another fault takes that away first, the
 * row is restored. A crash of the node that has the damaged row does not.
 */
export const damagedRow: MachineFault = {
  name: 'damaged-row',
  effect: 'a bit flips in the key or value of some rows, in the store or in its replica',
  weight: 12,
  durationMs: { from: 1000, to: 5000 },
  needsReplica: true,
  begin({ world, node, random, mayLoseData }) {
    const { name } = node
    const host = world.nodes.find(other => other.name === node.broker?.replica?.at)
    const replica = host?.replicaDisks.of(name)
    if (host === undefined || replica === undefined || node.disk.hasRot || replica.hasRot) return undefined
    const isReplica = random.fraction() < 0.5
    const [disk, good] = isReplica ? [replica, node] : [node.disk, host]
    const hasGoodCopy = (): boolean =>
      mayLoseData() && good.isReady && world.acceptsConnections((isReplica ? host : node).nodeId, good.name)
    if (!node.isReady || !hasGoodCopy()) return undefined

    const keys = oneKeyOfEachKind(disk, random)
    const undos = keys.map(key => disk.rot(key, random.fraction() < 0.3 ? 'key' : 'value'))
    world.trace.note(node.nodeId, `damaged in the ${isReplica ? 'replica' : 'store'}: ${keys.join(' ')}`)
    const dueMs = world.clock.now() + REPAIR_MS
    const poll = world.clock.repeat(POLL_MS, () => {
      const isInUse =
        host.replicaDisks.of(name) === replica && (node.broker?.replica?.at ?? host.name) === host.name
      if (disk.hasRot && isInUse && hasGoodCopy()) {
        if (world.clock.now() < dueMs) return
        world.servedDamaged.push({ nodeId: node.nodeId, atMs: dueMs })
      }
      poll.cancel()
      for (const undo of undos) undo()
    })
    return () => undefined
  },
}

/** Most rows are bookkeeping, so a uniform choice would seldom hit a message. */
function oneKeyOfEachKind({ entries }: CrashDisk, random: Random): string[] {
  const kindOf = (key: string): string => key.replace(/^session\/[^/]*\//, '').replace(/\/.*/, '')
  const keys = [...entries.keys()].filter(isSealed).sort()
  return [...Map.groupBy(keys, kindOf).values()].map(kind => kind[random.uint32() % kind.length] as string)
}
