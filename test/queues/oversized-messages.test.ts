import assert from 'node:assert/strict'
import type { QueueOptions, QueueStatus } from '../../core/ports/queues.ts'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const ACK_TIMEOUT_MS = 20_000
const DEAD: QueueOptions = {
  name: 'dead',
  filters: [],
  inflightMax: 2,
  ackTimeoutMs: ACK_TIMEOUT_MS,
  attemptsMax: 1,
}
const QUEUE: QueueOptions = { ...DEAD, name: 'q', filters: ['a'], deadLetters: 'dead' }
const SMALL = { maximumPacketSize: 500 }
const SLOW = { answer: () => ({ reasonCode: 0, delayMs: 100 }) }

describe('a queue message that exceeds a consumer’s Maximum Packet Size', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let publisher: SimClient

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  async function start(options: Partial<QueueOptions> = {}): Promise<void> {
    world = await ClusterWorld.start(1, { nodes: 2, queues: [{ ...QUEUE, ...options }, DEAD] })
    publisher = await world.connect('p', 'node-0')
  }

  const queuesOf = (nodeId: string) => world.node(nodeId).broker!.features.queues
  const partitionsOf = (name: string): QueueStatus[] =>
    world.nodes.flatMap(({ nodeId }) => queuesOf(nodeId).here()).filter(status => status.name === name)
  const total = (name: string, field: 'messages' | 'again' | 'refused'): number =>
    partitionsOf(name).reduce((sum, status) => sum + status[field], 0)
  const received = (clientId: string): number[] =>
    world.receivedBy(clientId).map(payload => Number(/\d+/.exec(payload)?.[0]))
  const consume = (clientId: string, profile: Partial<ClientProfile> = {}, nodeId = 'node-0') =>
    world.subscribe(clientId, nodeId, '$queue/q', profile)

  /** Publishes a message for each letter: `L` is large, and `s` is small. */
  async function publish(sizes: string): Promise<void> {
    for (const size of sizes) {
      assert.ok(publisher.publish('a', 1, { isLarge: size === 'L' }))
      await world.clock.advance(2)
    }
    await world.clock.advance(2000)
  }

  for (const options of [{}, { deliveriesMax: 1 }, { deliveriesMax: 2 }, { partitions: 3 }])
    it(`goes to a consumer that accepts it, as its first attempt, with ${JSON.stringify(options)}`, async () => {
      await start(options)
      await consume('small-0', SMALL, 'node-0')
      await consume('small-1', SMALL, 'node-1')
      await consume('large', SLOW)
      await publish('LLLLLLLL')
      await world.clock.advance(3000)
      assert.deepEqual(received('large').sort(), [1, 2, 3, 4, 5, 6, 7, 8])
      assert.deepEqual(new Set(world.history.deliveries.map(({ attempt }) => attempt)), new Set([1]))
      assert.deepEqual([total('q', 'messages'), total('q', 'refused'), total('dead', 'messages')], [0, 0, 0])
    })

  for (const options of [{}, { deliveriesMax: 1 }, { deliveriesMax: 3 }])
    it(`does not wait until a backlog of small messages is done, with ${JSON.stringify(options)}`, async () => {
      await start(options)
      await publish('sL'.repeat(8) + 's'.repeat(200))
      await consume('small', { ...SMALL, ...SLOW })
      await consume('large', SLOW)
      await world.clock.advance(1500)
      assert.equal(received('large').filter(number => number <= 16 && number % 2 === 0).length, 8)
      assert.ok(total('q', 'messages') > 100)
    })

  it('waits for a consumer that restarts, and delays neither other messages nor their retries', async () => {
    await start({ attemptsMax: 2 })
    const reasonCodes = [0x80]
    await consume('small', { ...SMALL, answer: () => ({ reasonCode: reasonCodes.pop() ?? 0, delayMs: 0 }) })
    await publish('Lss')
    await world.clock.advance(ACK_TIMEOUT_MS / 2)
    assert.deepEqual([received('small'), total('q', 'again')], [[2, 3, 2], 1])
    await consume('large')
    assert.deepEqual([received('large'), total('q', 'messages')], [[1], 0])
  })

  it('keeps its place in an ordered queue', async () => {
    await start({ ordered: true })
    await consume('small', SMALL)
    await publish('Ls')
    assert.deepEqual(received('small'), [])
    await consume('large')
    assert.deepEqual([received('large')[0], total('q', 'messages')], [1, 0])
  })

  it('becomes a dead letter and frees its key if no consumer accepts it within ackTimeoutMs', async () => {
    await start({ ordered: true })
    const small = await consume('small', SMALL)
    await publish('Ls')
    for (let reconnects = 0; reconnects < 5; reconnects++) {
      small.disconnect()
      await world.clock.advance(100)
      small.connect()
      await world.clock.advance(ACK_TIMEOUT_MS / 4)
    }
    assert.deepEqual(received('small'), [2])
    const [letter] = queuesOf(partitionsOf('dead')[0]!.nodeId).look('dead', 1) ?? []
    assert.deepEqual(letter?.deadLetter, {
      source: 'q',
      reason: 'too-large',
      error: "the message exceeds the consumer's Maximum Packet Size",
    })
  })

  it('stays in a queue without deadLetters until a consumer accepts it', async () => {
    await start({ deadLetters: undefined })
    await consume('small', SMALL)
    await publish('L')
    await world.clock.advance(2 * ACK_TIMEOUT_MS)
    await consume('large')
    assert.deepEqual(received('large'), [1])
  })

  it('expires while it waits', async () => {
    await start({ maxAgeMs: 5000 })
    await consume('small', SMALL)
    await publish('L')
    await world.clock.advance(5000)
    await consume('large')
    assert.deepEqual([received('large'), total('q', 'messages'), total('dead', 'messages')], [[], 0, 0])
  })
})
