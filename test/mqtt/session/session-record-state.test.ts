import assert from 'node:assert/strict'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const will = {
  topic: 'gone',
  payload: Buffer.from('x'),
  qos: 1 as const,
  retain: false,
  properties: { willDelayInterval: 10 },
}

describe('SessionRegistry: session state for the coordination store', () => {
  let harness: MqttHarness
  /** Recorded expiry interval changes, as `client id: seconds`. */
  let expiries: string[]

  beforeEach(() => {
    harness = new MqttHarness()
    expiries = []
    Object.assign(harness.ownership, {
      setExpiry: (clientId: string, _token: unknown, seconds: number) =>
        expiries.push(`${clientId}: ${seconds}`),
    })
  })

  it('records the expiry interval of a DISCONNECT only if it differs from the current one', async () => {
    const properties = { sessionExpiryInterval: 100 }
    const first = await harness.connect('x', { clean: false, properties })
    first.send({ cmd: 'disconnect', properties })
    await harness.settle()
    assert.deepEqual(expiries, [])
    const second = await harness.connect('x', { clean: false, properties })
    second.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 7 } })
    await harness.settle()
    assert.deepEqual(expiries, ['x: 7'])
  })

  it('reports the will of a connected client with a non-persistent session', async () => {
    const { held } = harness.broker.sessions
    const client = await harness.connect('x', { will })
    assert.equal(held.willOf('x')?.will.publication.topic, 'gone')
    assert.equal(held.willOf('x')?.dueAtMs, undefined)
    assert.equal(held.willOf('other'), undefined)
    client.send({ cmd: 'disconnect' })
    await harness.settle()
    assert.equal(held.willOf('x'), undefined)
  })

  it('reports when the will of a disconnected client is due, until it is published', async () => {
    const { held } = harness.broker.sessions
    const properties = { sessionExpiryInterval: 100 }
    const client = await harness.connect('x', { clean: false, properties, will })
    client.stream.destroy()
    const goneAtMs = harness.clock.wallNow()
    await harness.settle()
    assert.equal(held.willOf('x')?.dueAtMs, goneAtMs + 10_000)
    await harness.clock.advance(11_000)
    assert.equal(held.willOf('x'), undefined)
  })

  it('lists the stored sessions that have not been claimed since the node started', async () => {
    const store = new MemoryStore({ clock: harness.clock })
    const before = new MqttHarness({}, store)
    await before.connect('x', { clean: false, properties: { sessionExpiryInterval: 100 } })
    assert.deepEqual([...before.broker.sessions.held.unclaimed()], [])
    await harness.settle()
    await before.settle()
    const after = new MqttHarness({}, store)
    await after.broker.restore()
    const { held } = after.broker.sessions
    assert.deepEqual(
      Array.from(held.unclaimed(), ({ clientId, token }) => [clientId, token.revision]),
      [['x', 1]],
    )
    await after.connect('x', { clean: false, properties: { sessionExpiryInterval: 100 } })
    await harness.settle()
    await after.settle()
    assert.deepEqual([...held.unclaimed()], [])
  })

  it('while checking ownership records, freezes a session for migration only if the request has the stored fencing token', async () => {
    const store = new MemoryStore({ clock: harness.clock })
    const before = new MqttHarness({}, store)
    await before.connect('x', { clean: false, properties: { sessionExpiryInterval: 100 } })
    await harness.settle()
    const after = new MqttHarness({}, store, false)
    await after.broker.restore()
    const { departures, held } = after.broker.sessions
    const stored = held.get('x')?.token
    assert.ok(stored !== undefined)
    departures.isVerifying = true
    const newer = { ...stored, revision: stored.revision + 1 }
    const answers = [newer, stored].map(token => departures.freeze('x', token, 'b', () => undefined))
    assert.deepEqual(answers, ['busy', 'frozen'])
  })
})
