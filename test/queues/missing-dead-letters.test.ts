import assert from 'node:assert/strict'
import type { QueueOptions } from '../../core/ports/queues.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const OPTIONS = { filters: [], inflightMax: 10, ackTimeoutMs: 4000, attemptsMax: 5 }
const REJECTING = { answer: () => ({ reasonCode: 0x99, delayMs: 0 }) }

describe('a queue whose dead-letter queue does not exist', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let publisher: SimClient

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  async function start(options: Partial<QueueOptions> = {}): Promise<void> {
    const queue = { ...OPTIONS, name: 'q', filters: ['a'], deadLetters: 'dead', ...options }
    world = await ClusterWorld.start(1, { queues: [queue] })
    await world.subscribe('consumer', 'node-0', '$queue/q', REJECTING)
    publisher = await world.connect('p', 'node-0')
  }

  const queues = () => world.node('node-0').broker!.features.queues

  async function publish(count: number, intervalMs = 500): Promise<void> {
    for (let index = 0; index < count; index++) {
      assert.ok(publisher.publish('a', 1, { isLarge: true }))
      await world.clock.advance(intervalMs)
    }
  }

  /** Creates the dead-letter queue if necessary, and returns the number of different messages that a client gets from it. */
  async function countDeadLetters(): Promise<number> {
    void queues().declare({ ...OPTIONS, name: 'dead' })
    await world.clock.advance(3000)
    await world.subscribe('inspector', 'node-1', '$queue/dead')
    await world.clock.advance(3000)
    return new Set(world.receivedBy('inspector')).size
  }

  for (const limit of [{ maxAgeMs: 3000 }, { maxBytes: 10_000 }])
    it(`loses no rejected message to its own ${Object.keys(limit).join()}`, async () => {
      await start(limit)
      await publish(10)
      assert.equal(await countDeadLetters(), 10)
    })

  it('creates an ordinary queue, which drops nothing, at the first rejection', async () => {
    await start({ partitions: 3 })
    assert.equal(queues().records.get('dead'), undefined)
    await publish(6)
    const { name, usage, maxBytes, maxAgeMs } = queues().records.get('dead') ?? {}
    assert.deepEqual([name, usage, maxBytes, maxAgeMs], ['dead', undefined, undefined, undefined])
  })

  it('loses no message that is rejected while an operator creates that queue', async () => {
    await start()
    void queues().declare({ ...OPTIONS, name: 'dead', partitions: 3 })
    await publish(100, 2)
    assert.equal(await countDeadLetters(), 100)
    assert.equal(queues().records.get('dead')?.partitions, 3)
  })

  it('creates that queue again after its deletion', async () => {
    await start({ maxAgeMs: 3000 })
    await publish(2)
    void queues().delete('dead')
    await world.clock.advance(2000)
    await publish(10)
    assert.equal(await countDeadLetters(), 10)
  })
})
