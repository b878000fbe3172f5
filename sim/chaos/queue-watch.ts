import type { QueueStatus } from '../../core/ports/queues.ts'
import type { QueueOutcome } from '../checkers/checker.ts'
import { History } from '../clients/history.ts'
import type { World } from '../world/world.ts'

const POLL_INTERVAL_MS = 100

/** Polls the nodes to record `QueueOutcome.routedMs`, and whenever two nodes serve the same partition. */
export function watchQueues(world: World): QueueOutcome {
  const routedMs = new Map<string, number>()
  const shared: QueueOutcome['shared'][number][] = []
  let hasWaitTimedOut = false
  world.clock.repeat(POLL_INTERVAL_MS, () => {
    const isAllRouted = routedMs.size === world.queues.length
    const here = isAllRouted ? [] : world.nodes.flatMap(({ broker }) => broker?.features.queues.here() ?? [])
    hasWaitTimedOut ||= world.nodes.some(
      ({ broker }) => broker?.features.configuredQueues.readiness()[0]?.warns,
    )
    for (const { name, partitions = 1 } of world.queues) {
      const routed = here.filter(queue => queue.name === name && queue.isRouted)
      if (!routedMs.has(name) && new Set(routed.map(({ partition }) => partition)).size === partitions)
        routedMs.set(name, hasWaitTimedOut ? world.clock.now() : 0)
    }
    const owners = world.nodes
      .filter(({ broker, isStopped }) => !isStopped && broker?.coordinator.mayAcknowledge() === true)
      .flatMap(({ broker, nodeId }) =>
        (broker?.features.queues.here() ?? []).map(queue => ({ label: labelOf(queue), at: nodeId })),
      )
    for (const [queue, same] of Map.groupBy(owners, ({ label }) => label)) {
      const nodes = same.map(({ at }) => at)
      if (nodes.length > 1) shared.push({ queue, nodes, atMs: world.clock.now() })
    }
  })
  return { queues: world.queues, routedMs, history: new History(), shared }
}

function labelOf({ name, partition }: Pick<QueueStatus, 'name' | 'partition'>): string {
  return partition === undefined ? name : `${name}, partition ${partition}`
}

/** Describes the queues that are not empty, are still being resized, or have missing or duplicate partitions. */
export function unfinishedQueues({ queues, nodes }: World): readonly string[] {
  const here = nodes.flatMap(({ broker }) => broker?.features.queues.here() ?? [])
  const declared = nodes.flatMap(({ broker }) => broker?.features.queues.declared() ?? [])
  return queues.flatMap(({ name }) => {
    const found = here.filter(queue => queue.name === name)
    const { partitions = 1, older } = declared.find(queue => queue.name === name) ?? {}
    if (older !== undefined) return [`the queue ${name} still has old partitions: ${JSON.stringify(older)}`]
    if (found.length !== partitions)
      return [`the queue ${name} has ${partitions} partitions, and is on ${found.length} nodes`]
    return found.flatMap(queue => {
      const { messages, inflight, again, parked, nodeId } = queue
      if (messages === 0) return []
      return [
        `the queue ${labelOf(queue)} on ${nodeId} has ${messages} messages, ${inflight} in flight, ${again} ` +
          `awaiting redelivery, ${parked} parked`,
      ]
    })
  })
}
