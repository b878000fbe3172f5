import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import type { ClaimRequest } from '../../core/ports/session-ownership.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const kept = (sessionExpiryInterval: number): Partial<IConnectPacket> => ({
  clean: false,
  properties: { sessionExpiryInterval },
})

const withWill = (topic: string, willDelayInterval: number): Partial<IConnectPacket> => ({
  ...kept(100),
  will: { topic, payload: Buffer.from('x'), qos: 1, retain: false, properties: { willDelayInterval } },
})

/** Returns a harness whose journal commits only when `commit` is called. */
function slowHarness(): { slow: MqttHarness; commit: () => void } {
  const due: (() => void)[] = []
  const store = new MemoryStore({ clock: { defer: task => void due.push(task) } })
  const commit = (): void => {
    for (const task of due.splice(0)) task()
  }
  return { slow: new MqttHarness({}, store), commit }
}

describe('SessionEstablisher', () => {
  let harness: MqttHarness
  beforeEach(() => {
    harness = new MqttHarness()
  })

  it('does not claim a session again on a plain reconnect, but does if CONNECT changes the expiry interval', async () => {
    const connect = async (sessionExpiryInterval: number): Promise<void> => {
      const client = await harness.connect('x', kept(sessionExpiryInterval))
      assert.equal(client.of('connack').length, 1)
    }
    await connect(100)
    await connect(100)
    assert.deepEqual(harness.ownership.claimed, ['x'])
    await connect(200)
    assert.deepEqual(harness.ownership.claimed, ['x', 'x'])
  })

  it('expires a session whose client was replaced by a connection that closed before CONNACK [MQTT-3.1.2-23]', async () => {
    await harness.connect('x', kept(5))
    harness.ownership.isHolding = true
    const later = await harness.connect('x', kept(10))
    later.stream.destroy()
    harness.ownership.answerHeld()
    await harness.settle()
    assert.equal(harness.broker.sessions.sessionCount, 1)
    await harness.clock.advance(12_000)
    assert.equal(harness.broker.sessions.sessionCount, 0)
  })

  it('does not resume an expired session that the sweep has not reached yet [MQTT-3.1.2-23]', async () => {
    const first = await harness.connect('x', kept(5))
    first.stream.destroy()
    await harness.settle()
    // No session expires while the node is suspended.
    harness.ownership.mayAct = false
    await harness.clock.advance(12_000)
    assert.equal(harness.broker.sessions.sessionCount, 1)
    harness.ownership.mayAct = true
    const second = await harness.connect('x', kept(5))
    assert.equal(second.of('connack')[0]?.sessionPresent, false)
  })

  it('expires a session after two CONNECTs that both closed before CONNACK [MQTT-3.1.2-23]', async () => {
    const { slow, commit } = slowHarness()
    slow.ownership.isHolding = true
    const first = await slow.connect('x', kept(5))
    slow.ownership.answerHeld()
    await slow.settle()
    const second = await slow.connect('x', kept(10))
    assert.equal(first.isClosed, true)
    second.stream.destroy()
    slow.ownership.answerHeld()
    commit()
    await slow.settle()
    assert.deepEqual([...first.received, ...second.received], [])
    assert.equal(slow.broker.sessions.sessionCount, 1)
    await slow.clock.advance(12_000)
    assert.equal(slow.broker.sessions.sessionCount, 0)
  })

  it('publishes the will of a client whose connection closes while CONNACK waits for the journal [MQTT-3.1.2-8]', async () => {
    const { slow, commit } = slowHarness()
    const client = await slow.connect('x', withWill('gone', 0))
    client.stream.destroy()
    commit()
    await slow.settle()
    assert.equal(slow.broker.stats.willsPublished, 1)
    commit()
    await slow.settle()
    assert.equal(slow.broker.sessions.held.willOf('x'), undefined)
  })

  for (const [kind, packet] of [
    ['another will', withWill('new', 30)],
    ['no will', kept(100)],
  ] as const)
    for (const end of ['closes', 'is taken over by Clean Start'])
      it(`keeps a delayed will if a CONNECT with ${kind} ${end} while CONNACK waits for the journal`, async () => {
        const { slow, commit } = slowHarness()
        const settle = async (): Promise<void> => {
          for (let round = 0; round < 5; round++) {
            commit()
            await slow.settle()
          }
        }
        const watcher = await slow.connect('watcher')
        watcher.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] })
        const first = await slow.connect('x', withWill('old', 30))
        await settle()
        first.stream.destroy()
        await settle()

        const unanswered = await slow.connect('x', packet)
        if (end === 'closes') unanswered.stream.destroy()
        else await slow.connect('x', { clean: true })
        await settle()
        await slow.clock.advance(31_000)
        await settle()

        assert.deepEqual(unanswered.of('connack'), [])
        assert.deepEqual(
          watcher.of('publish').map(({ topic }) => topic),
          ['old'],
        )
      })

  describe('the will recorded in the coordination store', () => {
    let elsewhere: { will: string | undefined; isDue: boolean; seconds: number }

    beforeEach(() => {
      const { ownership } = harness
      elsewhere = { will: undefined, isDue: false, seconds: 0 }
      const claim = ownership.claim.bind(ownership)
      const setWill = (will: WillRecord | undefined, isDue: boolean): void => {
        elsewhere.will = will?.publication.topic
        elsewhere.isDue = isDue
      }
      Object.assign(ownership, {
        claim: (request: ClaimRequest) => {
          setWill(request.will, false)
          elsewhere.seconds = request.expiryIntervalSeconds
          return claim(request)
        },
        setWill: (_clientId: string, _token: unknown, will: WillRecord | undefined, dueAtMs?: number) => {
          setWill(will, dueAtMs !== undefined)
          return Promise.resolve(true)
        },
        setExpiry: (_clientId: string, _token: unknown, seconds: number) => (elsewhere.seconds = seconds),
      })
    })

    it('is that of the pending CONNECT even if the previous connection is lost meanwhile [MQTT-3.1.2-8]', async () => {
      const before = await harness.connect('x', withWill('old', 30))
      harness.ownership.isHolding = true
      const client = await harness.connect('x', withWill('new', 30))
      before.stream.destroy()
      harness.ownership.answerHeld()
      await harness.settle()
      assert.equal(client.of('connack').length, 1)
      assert.deepEqual(elsewhere, { will: 'new', isDue: false, seconds: 100 })
    })

    it('is that of the pending CONNECT even if the previous will delay ends meanwhile [MQTT-3.1.2-8]', async () => {
      const before = await harness.connect('x', withWill('old', 3))
      before.stream.destroy()
      await harness.settle()
      assert.deepEqual(elsewhere, { will: 'old', isDue: true, seconds: 100 })
      harness.ownership.isHolding = true
      const client = await harness.connect('x', withWill('new', 30))
      await harness.clock.advance(5000)
      harness.ownership.answerHeld()
      await harness.settle()
      assert.equal(client.of('connack').length, 1)
      assert.deepEqual(elsewhere, { will: 'new', isDue: false, seconds: 100 })
    })

    it('is that of the later of two CONNECTs', async () => {
      harness.ownership.isHolding = true
      await harness.connect('x', withWill('first', 30))
      await harness.connect('x', { ...withWill('last', 30), properties: { sessionExpiryInterval: 7 } })
      harness.ownership.answerHeld()
      await harness.settle()
      assert.deepEqual(elsewhere, { will: 'last', isDue: false, seconds: 7 })
    })

    it('is that of the previous connection when a CONNECT is refused', async () => {
      await harness.connect('x', withWill('old', 30))
      harness.ownership.answer = () => ({ status: 'refused', reason: 'unavailable' })
      await harness.connect('x', { ...withWill('new', 30), properties: { sessionExpiryInterval: 7 } })
      assert.deepEqual(elsewhere, { will: 'old', isDue: false, seconds: 100 })
    })

    it('is that of the previous connection, with its delay running, when a new one closes before CONNACK', async () => {
      await harness.connect('x', withWill('old', 30))
      harness.ownership.isHolding = true
      const client = await harness.connect('x', {
        ...withWill('new', 30),
        properties: { sessionExpiryInterval: 7 },
      })
      client.stream.destroy()
      harness.ownership.answerHeld()
      await harness.settle()
      assert.deepEqual(elsewhere, { will: 'old', isDue: true, seconds: 100 })
      await harness.clock.advance(31_000)
      assert.equal(harness.broker.stats.willsPublished, 1)
      assert.equal(elsewhere.will, undefined)
    })
  })
})

describe('A CONNECT that waits for a commit while the node stops', () => {
  it('writes nothing after the stop, when the store may be closed', async () => {
    const { slow, commit } = slowHarness()
    const client = await slow.connect('x', kept(100))
    assert.equal(client.of('connack').length, 0)
    slow.broker.stop()
    const { appended } = slow.journal
    commit()
    await slow.settle()
    assert.equal(slow.journal.appended, appended)
  })
})
