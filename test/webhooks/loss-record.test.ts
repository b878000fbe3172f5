import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { LossRecord } from '../../src/webhooks/loss-record.ts'
import { WebhookTarget } from '../../src/webhooks/webhook-target.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('LossRecord', () => {
  let text: string | undefined

  beforeEach(() => (text = undefined))

  /** Simulates the start of a node whose webhook receiver always responds with `status`. Not calling `stop` simulates a crash. */
  const start = async (status: number) => {
    const clock = new VirtualClock()
    const received: unknown[] = []
    const post = async (body: Buffer): Promise<number> => {
      if (status === 200) received.push(...(JSON.parse(body.toString()) as { events: unknown[] }).events)
      return status
    }
    const target = new WebhookTarget(
      {
        name: 'crm',
        secret: 'secret',
        cluster: 'test',
        lossEvent: loss => ({ bytes: 1, toJSON: () => loss }),
      },
      { clock, random: new SeededRandom(1), logger: silentLogger, caller: { post, close: () => undefined } },
    )
    const file = { read: async () => text, write: async (next: string | undefined) => void (text = next) }
    const record = new LossRecord([target], file, silentLogger)
    await record.open(clock)
    const run = async (events: number): Promise<void> => {
      for (let i = 0; i < events; i++) target.offer(() => ({ bytes: 1, toJSON: () => ({}) }))
      await clock.advance(5000)
    }
    const stop = (): Promise<void> => target.close().then(() => record.close())
    return { received, run, stop }
  }

  it('adds up the events lost in several shutdowns and reports the total once', async () => {
    for (const events of [3, 4]) {
      const node = await start(503)
      await node.run(events)
      await node.stop()
    }
    for (const expected of [[{ count: 7, isEstimate: false }], []]) {
      const node = await start(200)
      await node.run(0)
      await node.stop()
      assert.deepEqual(node.received, expected)
    }
    assert.equal(text, undefined)
  })

  it('reports the number of lost events as an estimate after a crash', async () => {
    await (await start(503)).run(5)
    const node = await start(200)
    await node.run(0)
    assert.deepEqual(node.received, [{ count: 5, isEstimate: true }])
  })

  it('ignores a corrupt record at startup', async () => {
    for (text of ['{', 'null', '{"crm":null}', '{"crm":{"count":"many"}}']) {
      const node = await start(200)
      await node.run(0)
      assert.deepEqual(node.received, [])
    }
  })
})
