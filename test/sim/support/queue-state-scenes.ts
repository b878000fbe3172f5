/** Scenarios on three simulated nodes for expiry, stream offsets, dead letters and ordering, mostly while a node fails or drains. */
import type { Delivery, QueueAttachment } from '../../../core/ports/queues.ts'
import { queueClientId } from '../../../core/queues/queue-names.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import type { Stage } from './queue-stage.ts'

export type Disruption = 'restart' | 'migration' | 'failover'

const done = { reasonCode: 0, delayMs: 1 }
const refused = { reasonCode: 0x80, delayMs: 1 }

/** Crashes and restarts, drains, or permanently loses `node`, and then advances 40 s of virtual time. */
export async function disrupt(stage: Stage, node: SimNode, disruption: Disruption): Promise<void> {
  if (disruption === 'migration') node.drain()
  else if (disruption === 'restart') node.crash('killed')
  else {
    node.shouldRestart = false
    node.loseMachine()
  }
  await stage.pass(40)
}

export function stop(node: SimNode): void {
  node.shouldRestart = false
  node.crash('killed')
}

export async function connected(stage: Stage, clientId: string, node: SimNode): Promise<SimClient> {
  const client = stage.client(clientId)
  client.connect(node.nodeId)
  await stage.pass(1)
  return client
}

export async function publish(
  stage: Stage,
  publisher: SimClient,
  queue: string,
  count: number,
): Promise<void> {
  for (let number = 0; number < count; number++) {
    while (!publisher.publish(`$queue/${queue}/topic`, 1)) await stage.pass(0.01)
    await stage.pass(0.01)
  }
  await stage.pass(0.2)
}

/** Starts a stream reader of the queue at `sinceUs`. The returned list grows as messages arrive. */
export function read(node: SimNode, queue: string, sinceUs = 0): { payload: string; offsetUs: number }[] {
  const got: { payload: string; offsetUs: number }[] = []
  const attachment: QueueAttachment | undefined = node.broker?.features.queues.connector.connect(queue, {
    clientId: 'reader',
    nodeId: node.nodeId,
    credit: 10,
    canAccept: () => true,
    start: { sinceMs: sinceUs / 1000 },
    deliver: (delivery: Delivery) => {
      got.push({
        payload: Buffer.from(delivery.publication.payload).toString(),
        offsetUs: delivery.offsetUs ?? NaN,
      })
      queueMicrotask(() => attachment?.settle(delivery, 'done'))
      return true
    },
  })
  return got
}

function payloads(stage: Stage, clientId: string): string[] {
  return stage.got(clientId).map(([payload]) => payload)
}

/** Creates an ordered queue of 600 messages, more than a migration snapshot holds, and stops the third node. */
async function longOrderedQueue(stage: Stage) {
  const queue = await stage.declare({ ordered: true })
  const owner = stage.ownerOf(queue)
  const [next, third] = stage.world.nodes.filter(node => node !== owner) as [SimNode, SimNode]
  const publisher = await connected(stage, 'p', next)
  await publish(stage, publisher, queue, 600)
  stop(third)
  await stage.pass(20)
  return { queue, owner, next, third, publisher }
}

export const stateScenes = {
  async 'messages age'(stage: Stage, disruption: Disruption) {
    const queue = await stage.declare({ maxAgeMs: 100_000 })
    const owner = stage.ownerOf(queue)
    const other = stage.otherThan(owner)
    const publisher = await connected(stage, 'p', other)
    await stage.pass(20)
    await publish(stage, publisher, queue, 3)
    await stage.pass(20)
    await publish(stage, publisher, queue, 1)
    await disrupt(stage, owner, disruption)
    const oldestMs = stage.statusOf(queue)?.oldestMs
    await stage.pass(45)
    const { messages, expired } = stage.statusOf(queue) ?? {}
    stage.client('w', () => done, queue).connect(other.nodeId)
    await stage.pass(3)
    return { oldestMs, messages, expired, got: payloads(stage, 'w') }
  },

  async 'a refused message and a long backlog expire'(stage: Stage) {
    const queue = await stage.declare({ maxAgeMs: 20_000 })
    const publisher = await connected(stage, 'p', stage.ownerOf(queue))
    const worker = stage.client('w', () => refused, queue)
    worker.connect()
    await publish(stage, publisher, queue, 1)
    await stage.pass(2)
    worker.disconnect()
    await publish(stage, publisher, queue, 700)
    await stage.pass(25)
    const { messages, expired } = stage.statusOf(queue) ?? {}
    return { messages, expired }
  },

  async 'a reader resumes'(stage: Stage, disruption: Disruption) {
    const queue = await stage.declare({ partitions: 3 })
    const [node, owner] = stage.world.nodes as [SimNode, SimNode]
    const publisher = await connected(stage, 'p', node)
    await publish(stage, publisher, queue, 90)
    await stage.pass(2)
    const live = read(node, queue)
    await stage.pass(2)
    const before = [...live]
    await disrupt(stage, owner, disruption)
    const after = read(node, queue)
    const resumed = read(node, queue, before[40]?.offsetUs)
    await stage.pass(3)
    return { before, after, resumed, live }
  },

  /** During the first read, a partition is down whose messages include some older than the last message of that read. */
  async 'a reader resumes after a partition was down'(stage: Stage) {
    const queue = await stage.declare({ partitions: 3 })
    const [node, owner] = stage.world.nodes as [SimNode, SimNode]
    await publish(stage, await connected(stage, 'p', node), queue, 30)
    stop(owner)
    const reading = read(node, queue)
    await stage.pass(20)
    const before = [...reading]
    owner.shouldRestart = true
    owner.boot()
    await stage.pass(20)
    const resumed = read(node, queue, before.at(-1)?.offsetUs)
    await stage.pass(3)
    return { before, resumed }
  },

  /** The new owner, whose clock is 60 s behind, receives messages while most of the backlog is still on the previous owner. */
  async 'a reader follows a migration'(stage: Stage) {
    const { queue, owner, next, publisher } = await longOrderedQueue(stage)
    next.jumpWallClock(-60_000)
    await interruptMigration(stage, queue, owner, next)
    await publish(stage, publisher, queue, 5)
    const got = read(next, queue)
    await stage.pass(4)
    stage.world.conditions.unblock(owner.nodeId, next.nodeId)
    await stage.pass(30)
    return { got }
  },

  /** Each consumer disconnects when `p-1` arrives, without acknowledging the messages that arrived with `p-1`. */
  async 'a message crashes its consumers'(stage: Stage, disruption: Disruption) {
    await stage.declare({ name: 'dead' })
    const queue = await stage.declare({ deadLetters: 'dead', deliveriesMax: 4 }, stage.ownerOf('dead'))
    const owner = stage.ownerOf(queue)
    const other = stage.otherThan(owner)
    await publish(stage, await connected(stage, 'p', other), queue, 5)
    const deliveries = await crashingConsumers(stage, queue, other, 2)
    await disrupt(stage, owner, disruption)
    return outcome(stage, queue, deliveries + (await crashingConsumers(stage, queue, other, 6)))
  },

  async 'a message crashes the consumers of several partitions'(stage: Stage) {
    await stage.declare({ name: 'dead' })
    const queue = await stage.declare({ name: 'jobs', deadLetters: 'dead', deliveriesMax: 2, partitions: 3 })
    const [node] = stage.world.nodes as [SimNode]
    await publish(stage, await connected(stage, 'p', node), queue, 12)
    return outcome(stage, queue, await crashingConsumers(stage, queue, node, 6))
  },

  async 'an ordered queue is drained while a third node is down'(stage: Stage) {
    const { queue, owner, next, third, publisher } = await longOrderedQueue(stage)
    owner.drain()
    stage.client('w', () => done, queue).connect(next.nodeId)
    await stage.pass(15)
    const whileDown = stage.got('w').length
    // The previous owner would report the end of its forwarding after the third node returns. Stopping the previous owner first means
    // that the new owner never gets that report.
    stop(owner)
    third.shouldRestart = true
    third.boot()
    await stage.pass(5)
    await publish(stage, publisher, queue, 5)
    await stage.pass(20)
    return { whileDown, got: payloads(stage, 'w') }
  },

  async 'the previous owner is lost with part of the backlog'(stage: Stage) {
    const { queue, owner, next, publisher } = await longOrderedQueue(stage)
    await interruptMigration(stage, queue, owner, next)
    stop(owner)
    stage.client('w', () => done, queue).connect(next.nodeId)
    await stage.pass(30)
    await publish(stage, publisher, queue, 1)
    const { paused } = stage.statusOf(queue) ?? {}
    const whilePaused = stage.got('w').length
    void next.broker?.coordinator.knownNodes.retire(owner.nodeId)
    await stage.pass(15)
    const isPausedAfter = stage.statusOf(queue)?.paused !== undefined
    return { owner: owner.nodeId, paused, whilePaused, isPausedAfter, last: payloads(stage, 'w').at(-1) }
  },
}

/** Drains `owner`, and blocks its traffic to `next` as soon as `next` has taken over the queue. */
async function interruptMigration(stage: Stage, queue: string, owner: SimNode, next: SimNode): Promise<void> {
  owner.drain()
  const hasArrived = (): boolean => next.broker?.mqtt.sessions.held.has(queueClientId(queue)) === true
  for (let ms = 0; ms < 20_000 && !hasArrived(); ms++) await stage.world.clock.advance(1)
  stage.world.conditions.block(owner.nodeId, next.nodeId)
}

/** Runs `count` consumers in turn, each disconnecting when it receives `p-1` or after 3 s. Returns how many received it. */
async function crashingConsumers(stage: Stage, queue: string, node: SimNode, count: number): Promise<number> {
  let deliveries = 0
  for (let round = 0; round < count; round++) {
    const held: Delivery[] = []
    const attachment = node.broker?.features.queues.connector.connect(queue, {
      clientId: 'w',
      nodeId: node.nodeId,
      credit: 10,
      canAccept: () => true,
      deliver: delivery => held.push(delivery) > 0,
    })
    for (let step = 0; step < 60; step++) {
      await stage.pass(0.05)
      if (held.some(({ publication }) => Buffer.from(publication.payload).toString() === 'p-1')) {
        deliveries++
        break
      }
      for (const delivery of held.splice(0)) attachment?.settle(delivery, 'done')
    }
    attachment?.close()
    await stage.pass(0.1)
  }
  return deliveries
}

function outcome(stage: Stage, queue: string, deliveries: number) {
  const queues = stage.world.nodes.flatMap(({ broker }) => broker?.features.queues ?? [])
  const letters = queues.flatMap(one => one.look('dead', 50) ?? [])
  return {
    deliveries,
    left: queues.flatMap(one => one.look(queue, 50) ?? []).length,
    letters: letters.map(({ publication, deadLetter }) => [
      Buffer.from(publication.payload).toString(),
      deadLetter?.source === queue && deadLetter.reason,
    ]),
  }
}
