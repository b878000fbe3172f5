import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { IngressGaps } from '../../../src/mqtt/migration/ingress-gaps.ts'
import { Session } from '../../../src/mqtt/session/session.ts'
import { ACCEPT_TIMEOUT_MS, MigrationCluster, textsOf } from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const at = (incarnation: number, number: number): { incarnation: number; number: number } => ({
  incarnation,
  number,
})

describe('IngressGaps (ranges of message ids that a migrated session may have missed)', () => {
  it('cover, per incarnation, the ids that the new owner has received and the old owner had not', () => {
    const gaps = new IngressGaps()
    gaps.open('a', [at(1, 5), at(2, 9)], [at(1, 8), at(2, 9), at(3, 2)])
    const lacking = [5, 6, 8, 9].filter(number => gaps.has(at(1, number)))
    assert.deepEqual([lacking, gaps.has(at(2, 9)), gaps.has(at(3, 1))], [[6, 8], false, true])
  })

  it('stop covering message ids when the previous owner that lacked them reports forwarding up to those ids, but not when another node does', () => {
    const gaps = new IngressGaps()
    gaps.open('a', [at(1, 5)], [at(1, 8)])
    gaps.shrink('b', [at(1, 8)])
    assert.ok(gaps.has(at(1, 7)))
    gaps.shrink('a', [at(1, 7)])
    assert.deepEqual([gaps.has(at(1, 7)), gaps.has(at(1, 8))], [false, true])
    gaps.shrink('a', [at(1, 20)])
    assert.ok(gaps.isEmpty)
  })

  it('stop covering a message id once that message arrives, but still cover the ids next to it', () => {
    const gaps = new IngressGaps()
    gaps.open('a', [], [at(1, 3)])
    gaps.fill(at(1, 2))
    assert.deepEqual(
      [1, 2, 3].map(number => gaps.has(at(1, number))),
      [true, false, true],
    )
  })

  it('evict the range of the oldest incarnation when they exceed limits.gapsMax', () => {
    const gaps = new IngressGaps()
    const received = Array.from({ length: limits.gapsMax + 1 }, (_, i) => at(100 - i, 1))
    gaps.open('a', [], received)
    assert.deepEqual([gaps.list().length, gaps.has(at(100 - limits.gapsMax, 1))], [limits.gapsMax, false])
  })
})

describe('a migrated session that receives a message it had missed', () => {
  it('stores the message and the closed gap in one batch, so that a crash cannot keep only the latter', async () => {
    const harness = new MqttHarness()
    const client = await harness.connect('c', { clean: false, properties: { sessionExpiryInterval: 600 } })
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 2 }] })
    await harness.settle()
    client.vanish()
    await harness.settle()
    const [match = assert.fail()] = harness.local.match('a')
    const session = match.subscriber
    assert.ok(session instanceof Session)
    session.history.gaps = new IngressGaps([{ from: 'old', incarnation: 1, above: 0, upTo: 1 }])
    const before = harness.journal.appended
    const message = { topic: 'a', payload: Buffer.from('x'), retain: false, publisher: '', id: at(1, 1) }
    session.deliverIfMissed({ ...message, qos: 2, properties: undefined, expiresAtMs: undefined }, match)
    assert.deepEqual([session.history.gaps, session.queuedCount], [undefined, 1])
    assert.equal(harness.journal.appended, before + 1)
  })
})

describe('a session that unsubscribes, subscribes again and migrates while its first tail is open', () => {
  for (const when of ['before', 'after'])
    it(`receives no older message after a newer one, if the older one passed its second owner ${when} the session arrived`, async () => {
      const cluster = new MigrationCluster()
      const [a, b, c, sender] = await cluster.start(['a', 'b', 'c', 'sender'])
      assert.ok(a && b && c && sender)
      const subscribe = async (client: MemoryClient): Promise<void> => {
        await cluster.advance(20)
        client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }] })
        await cluster.advance(100)
      }
      const publishOlder = async (): Promise<void> => {
        sender.publish('t', 'older', 1)
        await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
      }
      await subscribe(a.dial('x'))
      for (const node of [b, c]) await subscribe(cluster.acknowledging(node.dial(`on-${node.nodeId}`)))
      sender.gate.hold('a') // keeps a's migration tail open
      sender.gate.hold('c')

      if (when === 'before') await publishOlder()
      const second = cluster.acknowledging(b.dial('x'))
      await cluster.advance(100)
      second.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['t'] })
      await cluster.advance(100)
      if (when === 'after') await publishOlder()
      await subscribe(second)
      sender.publish('t', 'newer', 1)
      await cluster.advance(100)

      const third = cluster.acknowledging(c.dial('x'))
      await cluster.advance(500)
      sender.gate.release('c')
      await cluster.advance(500)
      sender.gate.release('a')
      await cluster.advance(5000)
      assert.deepEqual([...textsOf(second), ...textsOf(third)], ['newer'])
    })
})
