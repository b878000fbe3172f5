import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import { ClientRules } from '../../src/auth/client-rules.ts'
import { reason } from '../../src/mqtt/reason-codes.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } }

function publish(client: MemoryClient, topic: string, more: Partial<IPublishPacket> = {}): void {
  client.send({
    cmd: 'publish',
    topic,
    payload: '',
    qos: 2,
    messageId: 7,
    dup: false,
    retain: false,
    ...more,
  })
}

describe('a refused retransmission of a QoS 2 message', () => {
  let disk: Promise<unknown>
  let store: MemoryStore
  let harness: MqttHarness
  let watcher: MemoryClient

  async function start(): Promise<void> {
    harness = new MqttHarness({ receiveMax: 2 }, store)
    await harness.restore()
    watcher = await harness.connect('watcher')
    await harness.subscribe(watcher, '#', 0)
  }

  function deny(denied: string): void {
    const judge = (_client: unknown, _access: unknown, topic: string): boolean => topic !== denied
    harness.broker.setAccess({ rules: new ClientRules([{ judge, mayReadSome: () => true }]) })
  }

  /** Publishes to `old`, loses the connection before PUBREL, and reconnects. */
  async function interrupted(version: 4 | 5 = 5): Promise<MemoryClient> {
    const first = await harness.connect('device', PERSISTENT, version)
    publish(first, 'old')
    await harness.settle()
    first.vanish()
    return harness.connect('device', PERSISTENT, version)
  }

  const delivered = (): string[] => watcher.of('publish').map(({ topic }) => topic)
  const codes = (client: MemoryClient): unknown[] => client.of('pubrec').map(({ reasonCode }) => reasonCode)

  beforeEach(async () => {
    disk = Promise.resolve()
    store = new MemoryStore({ clock: { defer: task => void disk.then(task) } })
    await start()
  })

  for (const [cause, reasonCode, more] of [
    ['a stricter ACL', reason.notAuthorized, { topic: 'denied' }],
    [
      'a payload that is not UTF-8',
      reason.payloadFormatInvalid,
      { payload: Buffer.of(0xff), properties: { payloadFormatIndicator: true } },
    ],
  ] as const)
    it(`[MQTT-4.3.3-9] frees the packet identifier for a new message, after ${cause}`, async () => {
      const device = await interrupted()
      deny('denied')
      publish(device, 'old', { dup: true, ...more })
      await harness.settle()
      publish(device, 'new')
      await harness.settle()
      assert.deepEqual(codes(device), [reasonCode, 0])
      assert.deepEqual(delivered(), ['old', 'new'])
    })

  it('no longer counts towards Receive Maximum', async () => {
    const device = await interrupted()
    publish(device, 'old', { dup: true })
    deny('old')
    publish(device, 'old', { dup: true })
    await harness.settle()
    for (const messageId of [8, 9]) publish(device, 'new', { messageId })
    await harness.settle()
    assert.deepEqual([delivered(), device.isClosed], [['old', 'new', 'new'], false])
  })

  it('is answered only once the release is committed, so that a restart does not restore the receipt', async () => {
    const device = await interrupted()
    deny('old')
    const stall = Promise.withResolvers()
    disk = stall.promise
    publish(device, 'old', { dup: true })
    await harness.settle()
    assert.deepEqual(codes(device), [])
    stall.resolve(undefined)
    await harness.settle()
    assert.deepEqual(codes(device), [reason.notAuthorized])

    await start()
    publish(await harness.connect('device', PERSISTENT), 'new')
    await harness.settle()
    assert.deepEqual(delivered(), ['new'])
  })

  it('stays a duplicate until PUBREL in MQTT 3, whose PUBREC has no error code', async () => {
    const device = await interrupted(4)
    deny('old')
    publish(device, 'old', { dup: true })
    deny('')
    publish(device, 'old', { dup: true })
    await harness.settle()
    assert.deepEqual(delivered(), ['old'])
  })
})
