import assert from 'node:assert/strict'
import type { QueueOptions } from '../../core/ports/queues.ts'
import { defaultDeadLettersOf } from '../../core/queues/dead-letter-queue.ts'
import { isQueueName } from '../../core/queues/queue-names.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const JOBS: QueueOptions = {
  name: 'jobs',
  filters: ['a'],
  inflightMax: 10,
  ackTimeoutMs: 4000,
  attemptsMax: 2,
}
const DEAD = 'jobs.dead-letters'
const REJECT = 0x99
/** A large message of a simulated client counts about 3,070 bytes, so the floors hold four, and the share about 25. */
const FLOORS = { sessionBytes: 12_000, queueBytes: 12_000, outboxBytes: 12_000 }
const USABLE_BYTES = 300_000

describe('the default dead-letter queue', function () {
  this.timeout(60_000)
  let world: ClusterWorld
  let publisher: SimClient
  let worker: SimClient
  let reasonCode: number

  async function start(nodes: number, queue = JOBS): Promise<void> {
    world = await ClusterWorld.start(
      Math.min(nodes, 2),
      { nodes, queues: [queue], backlogFloors: FLOORS },
      world => {
        for (const { nodeId } of world.nodes) world.capacityOf(nodeId).usableDiskBytes = USABLE_BYTES
      },
    )
    reasonCode = REJECT
    publisher = await world.connect('p', 'node-0')
    worker = await consume()
  }

  const consume = (): Promise<SimClient> =>
    world.subscribe('worker', 'node-0', `$queue/${world.queues[0]!.name}`, {
      answer: () => ({ reasonCode, delayMs: 1 }),
    })

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const queues = () => world.node('node-0').broker!.features.queues
  const statusOf = (name: string) =>
    world.nodes.map(({ broker }) => broker?.features.queues.statusOf(name)).find(Boolean)
  const declared = (): string[] =>
    queues()
      .declared()
      .map(({ name }) => name)

  async function publish(count: number, isLarge = false): Promise<void> {
    for (let i = 0; i < count; i++) {
      publisher.publish('a', 1, { isLarge })
      await world.clock.advance(100)
    }
    await world.clock.advance(2000)
  }

  async function run<Result>(operation: Promise<Result>): Promise<Result> {
    await world.clock.advance(1000)
    return operation
  }

  it('is created by the first rejection, and its messages can be redriven', async () => {
    await start(3)
    reasonCode = 0
    await publish(1)
    assert.deepEqual(declared(), ['jobs'])
    reasonCode = REJECT
    await publish(2)
    assert.partialDeepStrictEqual(statusOf('jobs'), { messages: 0, deadLetters: 2, dropped: 0 })
    reasonCode = 0
    const result = await run(queues().redrive(DEAD, 2, new Set(['jobs'])))
    assert.deepEqual([result.redriven, statusOf(DEAD)?.messages], [2, 0])
    assert.deepEqual(world.receivedBy('worker'), ['p-1', 'p-2', 'p-3', 'p-2', 'p-3'])
  })

  for (const topic of ['in/$ack', 'in/$grown'])
    it(`keeps and redrives a message to ${topic}, which ends like a control topic of a queue`, async () => {
      await start(3, { ...JOBS, filters: ['in/#'] })
      publisher.publish(topic, 1)
      await world.clock.advance(3000)
      assert.deepEqual([statusOf('jobs')?.messages, statusOf(DEAD)?.messages], [0, 1])
      reasonCode = 0
      await run(queues().redrive(DEAD, 1, new Set(['jobs'])))
      await world.clock.advance(1000)
      assert.deepEqual(world.receivedBy('worker'), ['p-1', 'p-1'])
    })

  it('leaves a message parked whose topic is too long for a prefix', async () => {
    await start(3, { ...JOBS, filters: ['in/#'] })
    publisher.publish(`in/${'x'.repeat(65_532)}`, 1)
    await world.clock.advance(3000)
    assert.partialDeepStrictEqual(statusOf('jobs'), { messages: 1, parked: 1 })
  })

  it('takes no message that a consumer only asks to retry', async () => {
    await start(1)
    reasonCode = 0x80
    await publish(1)
    await world.clock.advance(10_000)
    assert.deepEqual([declared(), statusOf('jobs')?.messages], [['jobs'], 1])
  })

  it('is created again after an operator has deleted it', async () => {
    await start(1, { ...JOBS, name: 'jobs@mail' })
    await publish(2)
    assert.ok(await run(queues().delete('jobs.mail.dead-letters')))
    await publish(1)
    assert.equal(statusOf('jobs.mail.dead-letters')?.messages, 1)
  })

  it('is closed to clients, whose ACL was not written for it, until a queue names it in deadLetters', async () => {
    await start(1)
    await publish(1)
    const consumer = await world.subscribe('consumer', 'node-0', `$queue/${DEAD}`)
    await world.subscribe('reader', 'node-0', `$stream/${DEAD}`)
    publisher.publish(`$queue/${DEAD}/forged`, 1)
    await publish(1)
    assert.deepEqual([world.receivedBy('consumer'), world.receivedBy('reader')], [[], []])
    assert.equal(statusOf(DEAD)?.messages, 2)

    consumer.disconnect()
    await run(queues().update('jobs', { deadLetters: DEAD }))
    await world.clock.advance(1000)
    await world.subscribe('inspector', 'node-0', `$queue/${DEAD}`)
    assert.deepEqual(world.receivedBy('inspector'), ['p-1', 'p-3'])
  })

  it('drops and logs its oldest messages at its share', async () => {
    await start(1)
    await publish(1)
    await publish(60, true)
    const { messages, dropped } = statusOf(DEAD)!
    assert.ok(messages >= 20 && messages < 30, `${messages} messages`)
    assert.deepEqual([messages + dropped, statusOf('jobs')?.messages], [61, 0])
    assert.equal(world.history.publishes.filter(({ isRefused }) => isRefused).length, 0)
    assert.match(world.trace.lines.join(), /the queue jobs\.dead-letters is full: dropping its oldest/)
  })

  it('drops nothing once a queue names it in deadLetters', async () => {
    await start(1)
    await publish(1)
    await run(queues().update('jobs', { deadLetters: DEAD }))
    await world.clock.advance(1000)
    await publish(40, true)
    assert.equal(statusOf(DEAD)?.dropped, 0)
  })

  it('takes the rejected messages of a backlog while the disk is full, within the floor of a session', async () => {
    await start(1)
    await publish(1)
    worker.disconnect()
    await publish(10, true)
    Object.assign(world.capacityOf('node-0'), { level: 'low', usableDiskBytes: 0 })
    worker.connect()
    await world.clock.advance(2000)
    assert.equal(statusOf('jobs')?.messages, 0)
    assert.partialDeepStrictEqual(statusOf(DEAD), { messages: 4, dropped: 7 })
  })
})

describe('defaultDeadLettersOf', () => {
  it('stays within the tenant', () => {
    assert.equal(defaultDeadLettersOf('acme:orders@mail'), 'acme:orders.mail.dead-letters')
  })

  it('returns distinct valid names for long names, and for its own results', () => {
    const long = `acme:${'q'.repeat(64)}@${'g'.repeat(63)}`
    const names = [`${long}1`, `${long}2`, defaultDeadLettersOf(`${long}1`)].map(defaultDeadLettersOf)
    assert.ok(names.every(name => isQueueName(name) && name.startsWith('acme:')))
    assert.equal(new Set(names).size, 3)
  })
})
