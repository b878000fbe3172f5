import assert from 'node:assert/strict'
import { configSchema, type NodeConfigInput } from '../../src/config/schema.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

describe('connection limits', () => {
  let harness: MqttHarness

  function limitTo(limits: NodeConfigInput['limits']): void {
    harness = new MqttHarness({ limits: configSchema.parse({ limits }).limits })
    // Accept every user name.
    harness.broker.setAccess({
      credentials: { check: ({ username }, done) => done({ type: 'allowed', username }) },
    })
  }

  function answerTo(client: MemoryClient): number | undefined {
    const [connack] = client.of('connack')
    return client.version === 5 ? connack?.reasonCode : connack?.returnCode
  }

  async function connect(clientId: string, username?: string, version: 4 | 5 = 5): Promise<MemoryClient> {
    return harness.connect(clientId, username === undefined ? {} : { username }, version)
  }

  describe('flapping detection', () => {
    async function answers(
      count: number,
      pauseMs: number,
      end: (client: MemoryClient) => void,
    ): Promise<unknown[]> {
      const found: unknown[] = []
      for (let i = 0; i < count; i++) {
        const client = await connect('a')
        found.push(answerTo(client))
        end(client)
        await harness.clock.advance(pauseMs)
      }
      return found
    }

    it('temporarily bans a flapping client without affecting others', async () => {
      limitTo({ clientConnectsPerMinute: 3, flappingBanMs: 30_000 })
      const leave = (client: MemoryClient): void => client.send({ cmd: 'disconnect' })
      assert.deepEqual(await answers(5, 1000, leave), [0, 0, 0, 0, 0x9f])
      assert.equal(answerTo(await connect('a', undefined, 4)), 3)
      assert.equal(answerTo(await connect('b')), 0)
      assert.equal(harness.broker.ended.count('connect-rate'), 2)
      assert.match(
        JSON.stringify(harness.warnings[0]),
        /connection rate limit.*"clientId":"a".*limits\.flappingBanMs/,
      )
      await harness.clock.advance(30_000)
      assert.deepEqual(await answers(3, 1000, leave), [0, 0, 0])
    })

    it('ignores a client that pauses after each lost connection, but bans one that does not', async () => {
      limitTo({ clientConnectsPerMinute: 3 })
      const fail = (client: MemoryClient): void => client.vanish()
      assert.deepEqual(new Set(await answers(50, 1000, fail)), new Set([0]))
      assert(new Set(await answers(10, 10, fail)).has(0x9f))
    })

    it('keeps one of two devices with the same client id connected', async () => {
      limitTo({ clientConnectsPerMinute: 10 })
      const clients: MemoryClient[] = []
      for (let i = 0; i < 20; i++) clients.push(await connect('a'))
      const open = clients.filter(({ isClosed }) => !isClosed)
      assert.equal(open.length, 1)
      await harness.clock.advance(10_000)
      assert.equal(answerTo(await connect('a')), 0x9f)
      assert(!open[0]?.isClosed)
    })

    it('by default bans only a client that neither pauses nor sends DISCONNECT', async () => {
      limitTo({})
      const leave = (client: MemoryClient): void => client.send({ cmd: 'disconnect' })
      const fail = (client: MemoryClient): void => client.vanish()
      assert.deepEqual(new Set(await answers(1000, 1, leave)), new Set([0]))
      assert.deepEqual(new Set(await answers(1000, 1000, fail)), new Set([0]))
      assert(new Set(await answers(400, 1, fail)).has(0x9f))
      limitTo({ flappingBanMs: 0 })
      assert.deepEqual(new Set(await answers(400, 1, fail)), new Set([0]))
    })
  })

  it('limit concurrent connections per user, not counting a takeover', async () => {
    limitTo({ userConnectionsMax: 2 })
    const first = await connect('a', 'ann')
    assert.deepEqual(answerTo(await connect('b', 'ann')), 0)
    assert.equal(answerTo(await connect('c', 'ann')), 0x97)
    assert.equal(answerTo(await connect('c', 'ann', 4)), 3)
    assert.equal(answerTo(await connect('c', 'bob')), 0)
    const second = await connect('a', 'ann')
    assert.deepEqual([first.isClosed, answerTo(second)], [true, 0])
    assert.equal(answerTo(await connect('d', 'ann')), 0x97)
    second.vanish()
    assert.equal(answerTo(await connect('d', 'ann')), 0)
    assert.equal(harness.broker.ended.count('quota'), 3)
  })

  it("keep counting a user's connection after an attempt to take it over was refused", async () => {
    limitTo({ userConnectionsMax: 1 })
    const first = await connect('a', 'ann')
    const refused = await harness.connect('a', { username: 'ann', properties: { maximumPacketSize: 2 } }, 5)
    assert.deepEqual([first.isClosed, refused.isClosed], [false, true])
    assert.equal(answerTo(await connect('b', 'ann')), 0x97)
  })

  it('limit CONNECTs per second per user', async () => {
    limitTo({ userConnectsPerSecond: 2 })
    const found = []
    for (const id of ['a', 'b', 'c']) found.push(answerTo(await connect(id, 'ann')))
    assert.deepEqual(found, [0, 0, 0x9f])
    assert.equal(answerTo(await connect('d', 'bob')), 0)
    await harness.clock.advance(1000)
    assert.equal(answerTo(await connect('c', 'ann')), 0)
  })

  it('limit connections and their rate per address, if configured', async () => {
    limitTo({ addressConnectionsMax: 2, addressConnectsPerSecond: 3 })
    const [first, second] = [await connect('a'), await connect('b')]
    assert((await connect('c')).isClosed)
    for (const client of [first, second]) client.vanish()
    assert.equal(answerTo(await connect('c')), 0)
    assert.equal(answerTo(await connect('d')), 0x9f)
    await harness.clock.advance(1000)
    assert.equal(answerTo(await connect('d')), 0)
  })
})
