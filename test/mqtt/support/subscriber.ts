import type { IPublishPacket, ISubscription } from 'mqtt-packet'
import type { MemoryClient } from './memory-stream.ts'
import type { MqttHarness } from './mqtt-harness.ts'

let lastPacketId = 0

export const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } }

/** Publishes at QoS 1 unless told otherwise, and completes a QoS 2 exchange. */
export async function publish(
  harness: MqttHarness,
  client: MemoryClient,
  topic: string,
  payload: string | Buffer,
  more: Partial<IPublishPacket> = {},
): Promise<void> {
  const messageId = (lastPacketId++ % 65_535) + 1
  client.send({ cmd: 'publish', topic, payload, messageId, dup: false, qos: 1, retain: false, ...more })
  await harness.settle()
  if (more.qos !== 2) return
  client.send({ cmd: 'pubrel', messageId })
  await harness.settle()
}

export async function subscribe(
  harness: MqttHarness,
  client: MemoryClient,
  subscriptions: readonly ISubscription[],
  subscriptionIdentifier?: number,
): Promise<void> {
  const properties = subscriptionIdentifier === undefined ? {} : { subscriptionIdentifier }
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [...subscriptions], properties })
  await harness.settle()
}

/** Acknowledges the messages from index `from` on until no more arrive, and returns all that the client has received. */
export async function receiveAll(
  harness: MqttHarness,
  client: MemoryClient,
  from = 0,
): Promise<IPublishPacket[]> {
  await harness.settle()
  for (let index = from; index < client.of('publish').length; index++) {
    const { qos, messageId = 0 } = client.of('publish')[index] as IPublishPacket
    if (qos === 0) continue
    client.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId })
    await harness.settle()
    if (qos === 2) client.send({ cmd: 'pubcomp', messageId })
    await harness.settle()
  }
  return client.of('publish')
}

export function payloadsOf(packets: readonly IPublishPacket[]): string[] {
  return packets.map(({ payload }) => String(payload))
}
