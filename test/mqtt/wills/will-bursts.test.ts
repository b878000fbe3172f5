import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { FIRST_WILL_NUMBER } from '../../../core/publication.ts'
import type { Session } from '../../../src/mqtt/session/session.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const WILL_IDS = Array.from({ length: 50 }, (_, k) => ({ incarnation: 1, number: FIRST_WILL_NUMBER + k }))

describe('A burst of wills for a persistent subscriber', () => {
  let harness: MqttHarness
  let watcher: Session

  beforeEach(async () => {
    harness = new MqttHarness()
    const properties = { sessionExpiryInterval: 3600 }
    const client = await harness.connect('watcher', { clean: false, properties })
    client.vanish()
    await harness.settle()
    watcher = harness.broker.sessions.held.get('watcher') ?? assert.fail()
  })

  it('stores all their ids with one write of its record', async () => {
    const putSession = mock.method(harness.journal, 'putSession')
    for (const id of WILL_IDS) watcher.history.recordWill(id)
    await harness.settle()
    assert.equal(putSession.mock.callCount(), 1)
    const restarted = await harness.afterCrash()
    assert.deepEqual(restarted.broker.sessions.held.get('watcher')?.record().hadWills, WILL_IDS)
  })

  it('does not store a session again that ends meanwhile', async () => {
    for (const id of WILL_IDS) watcher.history.recordWill(id)
    harness.broker.sessions.held.endOwned(watcher, 'deleted')
    await harness.settle()
    const restarted = await harness.afterCrash()
    assert.deepEqual(restarted.broker.sessions.held.clientIds(), [])
  })
})
