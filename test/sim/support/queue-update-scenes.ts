/** Scenarios on three simulated nodes in which a queue's options change. */
import { errorMessage } from '../../../core/errors.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import type { Stage } from './queue-stage.ts'
import { connected, disrupt, type Disruption } from './queue-state-scenes.ts'

const done = { reasonCode: 0, delayMs: 1 }

async function publish(stage: Stage, publisher: SimClient, topic: string, count: number): Promise<void> {
  for (let number = 0; number < count; number++) while (!publisher.publish(topic, 1)) await stage.pass(0.01)
  await stage.pass(1)
}

function partitions(stage: Stage, name: string) {
  return stage.world.nodes
    .flatMap(({ broker }) => broker?.features.queues.here() ?? [])
    .filter(one => one.name === name)
}

function total(stage: Stage, name: string, field: 'messages' | 'inflight' | 'parked'): number {
  return partitions(stage, name).reduce((sum, status) => sum + status[field], 0)
}

export const updateScenes = {
  /** The backlog is longer than a migration snapshot, and no filter matches it after the update. */
  async 'filters are replaced'(stage: Stage, disruption: Disruption) {
    const queue = await stage.declare({ filters: ['old/#'], partitions: 2, inflightMax: 100 })
    const owner = stage.ownerOf(queue)
    const other = stage.otherThan(owner)
    const publisher = await connected(stage, 'p', other)
    await publish(stage, publisher, 'old/a', 1200)
    await stage.update(queue, { filters: ['new/#'] })
    await stage.pass(1)
    const publishBoth = async () => {
      await publish(stage, publisher, 'old/a', 10)
      await publish(stage, publisher, 'new/a', 10)
    }
    await publishBoth()
    await disrupt(stage, owner, disruption)
    await publishBoth()
    stage.client('w', () => done, queue).connect(other.nodeId)
    await stage.pass(5)
    return { got: stage.got('w').map(([payload]) => Number(payload.slice(2))) }
  },

  async 'inflightMax changes under a consumer of three partitions'(stage: Stage) {
    const queue = await stage.declare({ partitions: 3, inflightMax: 6, ackTimeoutMs: 60_000 })
    const node = stage.ownerOf(queue)
    const publisher = await connected(stage, 'p', node)
    stage.client('w', () => undefined, queue).connect(node.nodeId)
    await stage.pass(1)
    const held = []
    for (const inflightMax of [2, 5]) {
      await stage.update(queue, { inflightMax })
      await stage.pass(1)
      await publish(stage, publisher, `$queue/${queue}/a`, 60)
      await stage.pass(2)
      held.push(total(stage, queue, 'inflight'))
    }
    return { held }
  },

  /** Each of two queues starts with one rejected message that is held back (parked), because its dead-letter queue is full. */
  async 'the dead-letter queue is replaced or removed'(stage: Stage) {
    await stage.declare({ name: 'dead' })
    await stage.declare({ name: 'full', maxBytes: 120 })
    const [node] = stage.world.nodes as [SimNode]
    const publisher = await connected(stage, 'p', node)
    await publish(stage, publisher, '$queue/full/a', 1)
    let reasonCode = 0x80
    for (const name of ['replaced', 'removed']) {
      await stage.declare({ name, deadLetters: 'full', attemptsMax: 1, ordered: true })
      stage.client(name, () => ({ ...done, reasonCode }), name).connect(node.nodeId)
      await publish(stage, publisher, `$queue/${name}/a`, 1)
    }
    const parked = total(stage, 'replaced', 'parked') + total(stage, 'removed', 'parked')
    reasonCode = 0
    await stage.update('replaced', { deadLetters: 'dead' })
    await stage.update('removed', { deadLetters: null })
    await stage.pass(3)
    const left = total(stage, 'replaced', 'messages') + total(stage, 'removed', 'messages')
    return { parked, left, dead: total(stage, 'dead', 'messages'), retried: stage.got('removed') }
  },

  async 'the coordination store loses an update'(stage: Stage) {
    const queue = await stage.declare()
    const limits = () =>
      stage.world.nodes.map(({ broker }) => broker?.features.queues.declared()[0]?.maxBytes)
    stage.world.backUpStore()
    await stage.update(queue, { maxBytes: 2 ** 31 })
    await stage.pass(2)
    stage.world.replaceStore('backup')
    await stage.pass(30)
    const restored = limits()
    for (const node of stage.world.nodes) node.crash('killed')
    stage.world.replaceStore('empty')
    await stage.pass(40)
    return { restored, emptied: limits() }
  },

  /** All nodes crash and the coordination store is emptied. A node with no part of the queue restarts first and tries to redeclare it. */
  async 'a queue is declared before its owner returns'(stage: Stage) {
    const [first, ...others] = stage.world.nodes as [SimNode, ...SimNode[]]
    const holdsQueue = ({ broker }: SimNode): boolean => broker?.features.queues.here().length !== 0
    let queue = ''
    for (let number = 0; queue === '' || holdsQueue(first); number++) {
      if (queue !== '') await stage.delete(queue)
      queue = await stage.declare({ name: `jobs-${number}`, partitions: 2 })
      await stage.resize(queue, 1)
      await stage.pass(15)
    }
    await stage.publish(first, queue, 5)
    await stage.pass(2)
    for (const node of stage.world.nodes) {
      node.shouldRestart = node === first
      node.crash('killed')
    }
    stage.world.replaceStore('empty')
    await stage.pass(30)
    const outcome = await stage.declare({ name: queue, partitions: 2 }).catch(errorMessage)
    for (const node of others) node.boot()
    await stage.pass(40)
    return { outcome, left: stage.statusOf(queue)?.messages }
  },

  async 'three nodes update a queue at once'(stage: Stage) {
    const queue = await stage.declare()
    const changes = [{ ackTimeoutMs: 7000 }, { attemptsMax: 7 }, { inflightMax: 7 }]
    const outcomes = stage.world.nodes.map(async ({ broker }, index) =>
      broker?.features.queues.update(queue, changes[index] ?? {}),
    )
    await stage.pass(2)
    return {
      outcomes: await Promise.all(outcomes),
      known: stage.world.nodes.map(({ broker }) => {
        const { ackTimeoutMs, attemptsMax, inflightMax } = broker?.features.queues.declared()[0] ?? {}
        return [ackTimeoutMs, attemptsMax, inflightMax]
      }),
    }
  },
}
