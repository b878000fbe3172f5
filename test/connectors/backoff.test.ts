import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { ConnectorMessage } from '../../core/ports/connectors.ts'
import type { Delivery } from '../../core/ports/queues.ts'
import { Sender } from '../../src/connectors/sender/sender.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('A sender whose destination is down for an hour', () => {
  it('backs off, warns at most once per minute, rejects no message and sends in order after the outage', async () => {
    const clock = new VirtualClock()
    const limits = { batchMessagesMax: 2, batchBytesMax: 1000, batchesMax: 1, inflightMax: 2 }
    const settled: string[] = []
    let [opens, warnings] = [0, 0]
    const sender = new Sender(
      {
        clock,
        random: new SeededRandom(1),
        logger: { ...silentLogger, warn: () => warnings++ },
        isOwner: () => true,
        discards: () => false,
        redact: text => text,
        open: () => {
          opens++
          if (clock.now() < 3_600_000) return Promise.reject(new Error('connection refused'))
          return Promise.resolve({ limits, send: () => Promise.resolve('accepted'), close: () => undefined })
        },
        messageOf: () => ({}) as ConnectorMessage,
        requestMore: () => undefined,
        settle: ({ position }, rejection) => settled.push(`${position} ${rejection?.error ?? 'done'}`),
      },
      { timeoutMs: 1000, publishesPerSecond: undefined },
    )
    const publication = { topic: 't', payload: new Uint8Array() }
    for (const position of [1, 2, 3]) sender.add({ position, publication } as Delivery)
    await clock.advance(3_599_000)
    assert.deepEqual([settled, sender.status().state], [[], 'failing'])
    assert.ok(
      opens > 360 && opens < 730 && warnings > 50 && warnings <= 60,
      `${opens} opens, ${warnings} warnings`,
    )
    await clock.advance(12_000)
    assert.deepEqual([settled, sender.status().state], [['1 done', '2 done', '3 done'], 'connected'])
  }).timeout(30_000)
})
