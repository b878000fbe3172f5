import assert from 'node:assert/strict'
import { suspendForDays } from '../../support/system-suspend.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

describe('Session expiry', function () {
  this.timeout(20_000)
  let harness: MqttHarness

  beforeEach(() => {
    harness = new MqttHarness()
  })

  async function visit(clientId: string, sessionExpiryInterval: number): Promise<void> {
    const client = await harness.connect(clientId, { clean: false, properties: { sessionExpiryInterval } })
    client.vanish()
    await harness.settle()
  }
  const exists = (clientId: string): boolean => harness.broker.sessions.held.has(clientId)

  for (const seconds of [2, 55, 60, 61, 200])
    it(`[MQTT-3.1.2-23] ends a session within about a second after its expiry interval of ${seconds} s has passed`, async () => {
      await harness.clock.advance(5500)
      await visit('a', seconds)
      await harness.clock.advance(seconds * 1000 - 100)
      assert.ok(exists('a'))
      await harness.clock.advance(1200)
      assert.ok(!exists('a'))
    })

  it('follows the interval of the latest connection, whether it is longer or shorter', async () => {
    await harness.clock.advance(1500)
    await visit('longer', 5)
    await visit('shorter', 3600)
    await visit('longer', 100)
    await visit('shorter', 5)
    await harness.clock.advance(7000)
    assert.deepEqual([exists('longer'), exists('shorter')], [true, false])
    await harness.clock.advance(95_000)
    assert.ok(!exists('longer'))
  })

  it('does not end a new session when the previous session with its client id would have expired', async () => {
    await harness.clock.advance(1500)
    await visit('a', 5)
    await harness.connect('a', { clean: true })
    await harness.clock.advance(7000)
    assert.ok(exists('a'))
    assert.equal(harness.broker.stats.sessionsExpired, 0)
  })

  for (const [expiryIntervalMax, kept] of [
    [Infinity, ['capped']],
    [604_800, []],
  ] as const)
    it(`keeps ${kept.length} of the sessions that 0.7.0 has limited to a week, with a maximum of ${expiryIntervalMax}`, async () => {
      harness = new MqttHarness({ expiryIntervalMax })
      for (const clientId of ['capped', 'asked']) await visit(clientId, 604_800)
      harness.journal.putSession({
        ...harness.broker.sessions.held.get('capped')!.record(),
        mayBeCapped: true,
      })
      await harness.clock.advance(1000)
      harness = await harness.afterCrash({ expiryIntervalMax })
      suspendForDays(harness.clock, 8)
      await harness.clock.advance(2000)
      assert.deepEqual(harness.broker.sessions.held.clientIds(), kept)
    })

  it('ends sessions that expire at the same time in batches of 100', async () => {
    const options = { clean: false, properties: { sessionExpiryInterval: 5 } }
    const clients = []
    for (let i = 0; i < 350; i++) clients.push(await harness.connect(`c${i}`, options))
    for (const client of clients) client.vanish()
    const counts = new Set<number>()
    for (let ms = 0; ms < 7000; ms += 5) {
      await harness.clock.advance(5)
      counts.add(harness.broker.stats.sessionsExpired)
    }
    assert.deepEqual([...counts], [0, 100, 200, 300, 350])
  })
})
