/** Short scenarios for durable queues on simulated nodes; each returns its observations for a test to check. */
import { queueClientId } from '../../../core/queues/queue-names.ts'
import { isolated } from '../../../sim/world/ambient.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { type Answer, Stage } from './queue-stage.ts'
import { type Disruption, stateScenes } from './queue-state-scenes.ts'
import { updateScenes } from './queue-update-scenes.ts'

const done = { reasonCode: 0, delayMs: 10 }
const useless = { reasonCode: 0x99, delayMs: 10 }
const held = undefined

const scenes = {
  /** The queue's owner stores a forwarded message and crashes before its acknowledgement (ACCEPT frame) reaches the publisher's node. */
  async 'acceptance lost with the owner'(stage: Stage) {
    const queue = await stage.declare()
    const owner = stage.ownerOf(queue)
    const other = stage.otherThan(owner)
    const publisher = stage.client('p')
    publisher.connect(other.nodeId)
    await stage.pass(1)
    stage.world.conditions.block(owner.nodeId, other.nodeId)
    publisher.publish(`$queue/${queue}/topic`, 1)
    await stage.pass(0.2)
    const before = stage.statusOf(queue)?.messages
    owner.crash('killed')
    stage.world.conditions.unblock(owner.nodeId, other.nodeId)
    await stage.pass(20)
    const worker = stage.client('w', () => done, queue)
    worker.connect(other.nodeId)
    await stage.pass(5)
    return { before, outstanding: publisher.outstanding, got: stage.got('w') }
  },

  /** The consumer's node receives the PUBACK after the queue's owner has crashed. */
  async 'answer after the death of the owner'(stage: Stage) {
    const queue = await stage.declare()
    const owner = stage.ownerOf(queue)
    const worker = stage.client('w', () => ({ reasonCode: 0, delayMs: 1000 }), queue)
    worker.connect(stage.otherThan(owner).nodeId)
    await stage.publish(owner, queue, 1)
    owner.crash('killed')
    await stage.pass(20)
    return { left: stage.statusOf(queue)?.messages, got: stage.got('w') }
  },

  async 'a slow message in front'(stage: Stage) {
    const queue = await stage.declare()
    const slow = stage.client('slow', () => held, queue)
    slow.connect()
    await stage.publish(stage.ownerOf(queue), queue, 4)
    const other = stage.client('w', () => done, queue)
    other.connect()
    await stage.pass(8)
    return { left: stage.statusOf(queue)?.messages, slow: stage.got('slow'), got: stage.got('w') }
  },

  /** The consumer acknowledges the first message after twice the acknowledgement timeout (`ackTimeoutMs`), and the others immediately. */
  async 'the only consumer is late'(stage: Stage) {
    const queue = await stage.declare({ inflightMax: 1 })
    const worker = stage.client(
      'w',
      payload => (payload === 'p-1' ? { ...done, delayMs: 6000 } : done),
      queue,
    )
    worker.connect()
    await stage.publish(stage.ownerOf(queue), queue, 2)
    await stage.pass(4.5)
    const meanwhile = stage.got('w')
    await stage.pass(10)
    return { meanwhile, left: stage.statusOf(queue)?.messages, got: stage.got('w') }
  },

  /** The queue's owner crashes after the dead-letter queue stores a message, but before the source queue commits its removal. */
  async 'a dead letter twice'(stage: Stage) {
    const letters = await stage.declare({ name: 'letters' })
    const queue = await stage.declare({ deadLetters: letters }, stage.ownerOf(letters))
    const owner = stage.ownerOf(queue)
    const worker = stage.client('w', () => useless, queue)
    // The queue stores that it has had a consumer, and delivers only after that commit.
    worker.connect(stage.otherThan(owner).nodeId)
    await stage.pass(2)
    worker.dropConnection(false)
    await stage.publish(owner, queue, 1)
    owner.disk.writeMs = 60_000
    worker.connect(stage.otherThan(owner).nodeId)
    await stage.pass(2)
    const before = [stage.statusOf(queue)?.messages, stage.statusOf(letters)?.messages]
    owner.disk.writeMs = 1
    owner.rollBack(owner.snapshot()) // a crash in which no uncommitted write reaches the disk
    await stage.pass(20)
    const after = [stage.statusOf(queue)?.messages, stage.statusOf(letters)?.messages]
    return { before, after, got: stage.got('w') }
  },

  async 'no room for dead letters'(stage: Stage) {
    const letters = await stage.declare({ name: 'letters', maxBytes: 120 })
    const queue = await stage.declare({ name: 'jobs', deadLetters: letters })
    await stage.publish(stage.ownerOf(queue), letters, 1)
    const worker = stage.client('w', () => useless, queue)
    worker.connect()
    const publisher = stage.client('q')
    publisher.connect()
    await stage.pass(1)
    publisher.publish(`$queue/${queue}/topic`, 1)
    await stage.pass(3)
    const parked = [stage.statusOf(queue)?.parked]
    await stage.delete(letters)
    await stage.pass(3)
    parked.push(stage.statusOf(queue)?.parked)
    return { parked, letters: stage.statusOf(letters)?.messages }
  },

  /** The queue overflows while its first message is delivered but unacknowledged. */
  async 'the oldest is dropped while in flight'(stage: Stage) {
    const queue = await stage.declare({ filters: ['t'], maxBytes: 200, inflightMax: 1 })
    const worker = stage.client('w', () => ({ ...done, delayMs: 1500 }), queue)
    worker.connect()
    const publisher = stage.client('p')
    publisher.connect()
    await stage.pass(1)
    for (let number = 0; number < 4; number++) publisher.publish('t', 1)
    await stage.pass(1)
    const { messages, dropped } = stage.statusOf(queue) ?? {}
    await stage.pass(8)
    return { messages, dropped, done: stage.statusOf(queue)?.done, got: stage.got('w') }
  },

  /** The consumer acknowledges a message of a deleted queue while holding one of a new queue with the same name. */
  async 'deleted and declared again'(stage: Stage) {
    const queue = await stage.declare({ name: 'jobs' })
    const answer: Answer = payload => (payload === 'p-1' ? { ...done, delayMs: 8000 } : held)
    const worker = stage.client('w', answer, queue)
    worker.connect()
    const publisher = await stage.publish(stage.ownerOf(queue), queue, 1)
    await stage.delete(queue)
    await stage.pass(1)
    await stage.declare({ name: 'jobs', ackTimeoutMs: 60_000 })
    publisher.publish(`$queue/${queue}/topic`, 1)
    await stage.pass(10)
    return { left: stage.statusOf(queue)?.messages, got: stage.got('w') }
  },

  async 'a reader whose queue is away for a while'(stage: Stage) {
    const queue = await stage.declare()
    const owner = stage.ownerOf(queue)
    const reader = stage.client('r', () => done, queue, '$stream')
    reader.connect(stage.otherThan(owner).nodeId)
    const publisher = await stage.publish(stage.otherThan(owner), queue, 3)
    owner.crash('killed')
    publisher.publish(`$queue/${queue}/topic`, 1)
    await stage.pass(20)
    return { left: stage.statusOf(queue)?.messages, got: stage.got('r').map(([payload]) => payload) }
  },

  /** Both queue partitions are created while one node is down; that node then starts. */
  async 'partitions and a joining node'(stage: Stage) {
    const [one, other] = stage.world.nodes as [SimNode, SimNode]
    const places = (): readonly string[] =>
      stage.world.nodes
        .flatMap(({ broker }) => broker?.features.queues.here() ?? [])
        .map(({ nodeId }) => nodeId)
    other.shouldRestart = false
    other.crash('killed')
    await stage.pass(20)
    const queue = await stage.declare({ partitions: 2 })
    await stage.publish(one, queue, 9)
    const before = places()
    other.shouldRestart = true
    other.boot()
    await stage.pass(30)
    const after = places()
    const worker = stage.client('w', () => done, queue)
    worker.connect()
    await stage.pass(5)
    return { before, after, got: stage.got('w').length }
  },

  /** The consumer holds five of nine messages in three partitions and needs two thirds of `ackTimeoutMs` for each. */
  async 'a slow consumer of several partitions'(stage: Stage) {
    const queue = await stage.declare({ partitions: 3 })
    await stage.publish(stage.world.node('node-0'), queue, 9)
    let count = 0
    stage.client('slow', () => ({ ...done, delayMs: 2000 * ++count }), queue).connect()
    await stage.pass(1)
    stage.client('w', () => done, queue).connect()
    await stage.pass(25)
    return { slow: stage.got('slow').length, other: stage.got('w').length }
  },

  /** The owner of a partition crashes just after a resize and restarts later. */
  async 'an owner dies while partitions are added'(stage: Stage) {
    const queue = await stage.declare({ partitions: 2, ordered: true })
    const [one, other] = stage.world.nodes as [SimNode, SimNode]
    const publisher = stage.client('p')
    publisher.connect(one.nodeId)
    await stage.pass(1)
    const publish = (): void => {
      for (let number = 0; number < 9; number++) publisher.publish(`$queue/${queue}/${number % 3}`, 1)
    }
    publish()
    await stage.pass(1)
    await stage.resize(queue, 3)
    publish()
    await stage.pass(0.5)
    other.crash('killed')
    publish()
    const worker = stage.client('w', () => done, queue)
    worker.connect(one.nodeId)
    await stage.pass(40)
    const got = stage.got('w').map(([payload]) => Number(payload.split('-')[1]))
    return { got }
  },

  /** The publisher's node is paused during a resize, while its outbox holds messages that the node has already acknowledged. */
  async 'a resize while the node of the publisher is offline'(stage: Stage) {
    const [owner, other] = stage.world.nodes as [SimNode, SimNode]
    const queue = await stage.declare({ ordered: true }, other)
    stage.client('w', () => done, queue).connect(owner.nodeId)
    const publisher = await stage.publish(other, queue, 0)
    const publish = (): void => {
      for (let number = 0; number < 3; number++) publisher.publish(`$queue/${queue}/topic`, 1)
    }
    stage.world.conditions.block(other.nodeId, owner.nodeId)
    publish()
    await stage.pass(2)
    other.stop()
    await stage.pass(15)
    await stage.resize(queue, 2)
    await stage.pass(10)
    other.continue(false)
    await stage.pass(2)
    publisher.disconnect()
    publisher.connect(other.nodeId)
    await stage.pass(3)
    publish()
    await stage.pass(2)
    stage.world.conditions.unblock(other.nodeId, owner.nodeId)
    await stage.pass(30)
    return { got: stage.got('w').map(([payload]) => payload) }
  },

  /** The owner is paused during a resize, and then crashes and restarts with a slow link to the coordination store. */
  async 'a resize while the owner is offline'(stage: Stage) {
    const [other, owner] = stage.world.nodes as [SimNode, SimNode]
    const queue = await stage.declare({ ordered: true }, other)
    stage.client('w', () => done, queue).connect(other.nodeId)
    owner.stop()
    await stage.pass(15)
    await stage.resize(queue, 2)
    await stage.pass(10)
    await stage.publish(other, queue, 3)
    stage.world.conditions.slow(STORE, owner.nodeId, 200)
    owner.crash('killed')
    await stage.pass(40)
    return { got: stage.got('w').map(([payload]) => payload) }
  },

  /** The old owner's traffic to the new owner is blocked during a migration, until the new owner has enqueued more and restarted. */
  async 'a long ordered queue moves through a cut'(stage: Stage) {
    const queue = await stage.declare({ ordered: true })
    const owner = stage.ownerOf(queue)
    const other = stage.otherThan(owner)
    const publisher = await stage.publish(other, queue, 0)
    const publish = (): void => {
      for (let number = 0; number < 9; number++) publisher.publish(`$queue/${queue}/topic`, 1)
    }
    for (let round = 0; round < 6; round++) {
      publish()
      await stage.pass(0.2)
    }
    // After a restart, part of the queue is on disk only.
    owner.crash('killed')
    owner.boot()
    await stage.pass(20)
    owner.drain()
    const hasCome = (): boolean => other.broker?.mqtt.sessions.held.has(queueClientId(queue)) === true
    for (let ms = 0; ms < 5000 && !hasCome(); ms++) await stage.world.clock.advance(1)
    stage.world.conditions.block(owner.nodeId, other.nodeId)
    publish()
    await stage.pass(4)
    const meanwhile = stage.statusOf(queue)?.messages
    other.crash('killed')
    other.boot()
    await stage.pass(2)
    stage.world.conditions.unblock(owner.nodeId, other.nodeId)
    const worker = stage.client('w', () => done, queue)
    worker.connect(other.nodeId)
    await stage.pass(20)
    return { hasMoved: stage.ownerOf(queue) === other, meanwhile, got: stage.got('w') }
  },

  async 'a slow disk'(stage: Stage) {
    const queue = await stage.declare({ ordered: true })
    const owner = stage.ownerOf(queue)
    const worker = stage.client('w', () => done, queue)
    worker.connect(owner.nodeId)
    const publisher = await stage.publish(owner, queue, 0)
    owner.disk.writeMs = 2000
    publisher.publish(`$queue/${queue}/topic`, 1)
    await stage.pass(0.4)
    const before = stage.got('w')
    await stage.pass(20)
    return { before, after: stage.got('w') }
  },

  /** The queue's owner is paused until after a failover, and then resumes with stale messages. */
  async 'the owner is paused until after a failover'(stage: Stage) {
    const queue = await stage.declare()
    const owner = stage.ownerOf(queue)
    await stage.publish(owner, queue, 2)
    owner.stop()
    const worker = stage.client('w', () => done, queue)
    worker.connect(stage.otherThan(owner).nodeId)
    await stage.pass(40)
    const before = stage.got('w')
    owner.continue(false)
    await stage.pass(20)
    return { before, after: stage.got('w') }
  },

  async 'a consumer goes to another node'(stage: Stage) {
    const queue = await stage.declare({ ackTimeoutMs: 60_000 })
    let isBusy = true
    const worker = stage.client('w', () => (isBusy ? held : done), queue)
    worker.connect('node-0')
    await stage.publish(stage.ownerOf(queue), queue, 2)
    worker.disconnect()
    isBusy = false
    worker.connect('node-1')
    await stage.pass(3)
    return { left: stage.statusOf(queue)?.messages, got: stage.got('w') }
  },

  ...stateScenes,
  ...updateScenes,
} satisfies Record<string, (stage: Stage, disruption: Disruption) => Promise<object>>

export type QueueScene = keyof typeof scenes
export type SceneResult<Name extends QueueScene> = Awaited<ReturnType<(typeof scenes)[Name]>>

export async function play(scene: QueueScene, disruption: Disruption = 'restart'): Promise<object> {
  const isReplicated = scene === 'the owner is paused until after a failover' || disruption === 'failover'
  const stage = new Stage(isReplicated ? 2 : 1, scene in stateScenes || scene in updateScenes ? 3 : 2)
  return isolated(
    async () => {
      for (const node of stage.world.nodes) node.boot()
      await stage.pass(3)
      const result = await scenes[scene](stage, disruption)
      if (stage.world.uncaughtErrors.length > 0) throw new Error(stage.world.uncaughtErrors.join('\n'))
      return result
    },
    reason => stage.world.reportUncaught(String(reason)),
  )
}
