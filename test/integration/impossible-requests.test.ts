import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import { startBroker, type TestBroker, type TestBrokerOptions } from '../support/broker.ts'
import { RawClient } from '../support/raw-client.ts'

describe('A request that cannot work', () => {
  let broker: TestBroker

  async function start(options: TestBrokerOptions): Promise<void> {
    const acl = ['open/#', '$delayed/#', '$exclusive/#', '$queue/#'].map(filter => `topic ${filter}`)
    broker = await startBroker({ acl, ...options })
  }

  async function connect(packet: Partial<IConnectPacket> = {}, version: 4 | 5 = 5) {
    const client = await RawClient.open(broker.port, version)
    client.send({ cmd: 'connect', protocolVersion: version, clientId: '', clean: true, ...packet })
    const { reasonCode, returnCode } = await client.take('connack')
    return { client, code: reasonCode ?? returnCode }
  }

  /** Returns the reason code of each request. */
  async function codes(): Promise<Record<string, unknown>> {
    const { client } = await connect()
    const subscribe = async (filter: string) => (await client.subscribe(filter, { qos: 1 })).granted[0]
    const willTo = async (topic: string, version: 4 | 5 = 5) =>
      (await connect({ will: { topic, payload: Buffer.from('x'), qos: 1 } }, version)).code
    client.publish('$delayed/1/open/a', 'x', { qos: 1, messageId: 9 })
    return {
      delayedMessage: (await client.take('puback')).reasonCode,
      readableFilter: await subscribe('#'),
      unreadableFilter: await subscribe('secret/#'),
      exclusiveFilter: await subscribe('$exclusive/open/a'),
      delayedFilter: await subscribe('$delayed/#'),
      permittedWill: await willTo('open/a'),
      deniedWill: await willTo('secret/a'),
      deniedMqtt3Will: await willTo('secret/a', 4),
      delayedWill: await willTo('$delayed/1/open/a'),
    }
  }

  afterEach(() => broker.stop())

  it('gets an error code by default', async () => {
    await start({})
    assert.deepEqual(await codes(), {
      delayedMessage: 0x90,
      readableFilter: 1,
      unreadableFilter: 0x87,
      exclusiveFilter: 0x8f,
      delayedFilter: 0x8f,
      permittedWill: 0,
      deniedWill: 0x87,
      deniedMqtt3Will: 5,
      delayedWill: 0x90,
    })
    const properties = { payloadFormatIndicator: true }
    const notUtf8 = await connect({ will: { topic: 'open/a', payload: Buffer.of(0xff), properties } })
    const noQueue = await connect({ will: { topic: '$queue/missing/a', payload: Buffer.from('x') } })
    assert.deepEqual([notUtf8.code, noQueue.code], [0x99, 0x90])
  })

  it("is accepted with the keys for Mosquitto's behaviour", async () => {
    await start({ refuseUnreadable: false, mqtt: { onDeniedWill: 'drop', onUnsupportedPrefix: 'accept' } })
    const failed = Object.entries(await codes()).filter(([, code]) => code !== 0 && code !== 1)
    assert.deepEqual(failed, [])
  })
})
