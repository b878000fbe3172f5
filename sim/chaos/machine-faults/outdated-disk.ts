import type { MachineFault, MachineFaultContext } from './machine-fault.ts'

export const lostLogTail: MachineFault = {
  name: 'lost-log-tail',
  effect: 'the node then crashes, and its disk loses the writes of that time',
  weight: 10,
  durationMs: { from: 20, to: 2000 },
  needsReplica: true,
  begin: rollBackAtEnd,
}

export const olderDisk: MachineFault = {
  name: 'older-disk',
  effect: 'the node restarts now, and afterwards starts from a snapshot that predates the restart',
  weight: 10,
  durationMs: { from: 5000, to: 40_000 },
  needsReplica: true,
  begin: context => {
    const end = rollBackAtEnd(context)
    if (end !== undefined) context.node.crash('restarted after a snapshot')
    return end
  },
}

function rollBackAtEnd({
  world,
  node,
  mayLoseData,
  expectFailover,
}: MachineFaultContext): (() => void) | undefined {
  const { disk } = node
  if (disk.isDamaged) return undefined
  const snapshot = node.snapshot()
  return () => {
    if (node.disk !== disk || disk.isDamaged || !node.isRunning || !mayLoseData())
      return world.trace.note(
        node.nodeId,
        'rollback skipped: the disk was replaced, or some data is on one disk only',
      )
    expectFailover()
    node.rollBack(snapshot)
    // A real node eventually stops waiting for an unreachable replica. The checkers would report that loss, so this one does not.
    node.remount()
    node.nextStart = { waitMaxMs: Infinity }
  }
}
