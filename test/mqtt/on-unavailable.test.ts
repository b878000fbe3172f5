import assert from 'node:assert/strict'
import { ClientDirectory } from '../../src/mqtt/connection/client-directory.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const CLAIM_FAILURES = [
  'unavailable',
  'owner-unreachable',
  'owner-lost',
  'contended',
  'suspended',
  'quota',
] as const

describe('mqtt.onUnavailable: close', () => {
  let harness: MqttHarness
  let clients: ClientDirectory

  function start(serverReference?: string): void {
    const options = { onUnavailable: 'close', serverReference } as const
    harness = new MqttHarness(options)
    clients = new ClientDirectory(harness.broker.sessions, harness.timeline, options)
  }

  async function assertClosesWithoutConnack(versions: readonly (4 | 5)[] = [4, 5]): Promise<void> {
    for (const version of versions) {
      const client = await harness.connect('device', {}, version)
      assert.deepEqual([client.received, client.isClosed], [[], true])
    }
    assert.equal(harness.broker.stats.connectsRefused, versions.length)
  }

  beforeEach(() => start())

  for (const reason of CLAIM_FAILURES)
    it(`sends no CONNACK if the claim fails with "${reason}"`, async () => {
      harness.ownership.answer = () => ({ status: 'refused', reason })
      await assertClosesWithoutConnack()
    })

  it('sends no CONNACK if the node has no memory for the session', async () => {
    harness.room.isExhausted = true
    await assertClosesWithoutConnack()
  })

  it('sends neither CONNACK nor DISCONNECT in a drain', async () => {
    const connected = await harness.connect('connected')
    clients.setDraining(true)
    await assertClosesWithoutConnack()
    clients.dismiss(1)
    await harness.settle()
    assert.deepEqual([connected.of('disconnect'), connected.isClosed], [[], true])
  })

  it('redirects MQTT 5 clients to the Server Reference, and sends nothing to MQTT 3 clients', async () => {
    start('other:1883')
    const connected = await harness.connect('connected')
    clients.setDraining(true)
    await assertClosesWithoutConnack([4])
    clients.dismiss(1)
    assert.equal((await harness.connect('late')).of('connack')[0]?.reasonCode, 0x9c)
    assert.equal(connected.of('disconnect')[0]?.reasonCode, 0x9c)
  })

  it('sends 0x8E Session taken over, except for a session that the node lost while it was suspended', async () => {
    const [lost, taken] = [await harness.connect('lost'), await harness.connect('taken')]
    const { sessions } = harness.broker
    sessions.setSuspended(true)
    sessions.held.surrender('lost')
    sessions.setSuspended(false)
    sessions.held.surrender('taken')
    assert.deepEqual([lost.of('disconnect'), lost.isClosed], [[], true])
    assert.equal(taken.of('disconnect')[0]?.reasonCode, 0x8e)
  })

  it('still sends CONNACK for a client id that belongs to another user', async () => {
    harness.ownership.answer = () => ({ status: 'refused', reason: 'bound' })
    assert.equal((await harness.connect('device')).of('connack')[0]?.reasonCode, 0x85)
  })
})
