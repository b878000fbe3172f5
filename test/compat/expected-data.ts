/** What clients must find in the data directory that stored-mesh.ts writes. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { IPublishPacket } from 'mqtt-packet'
import { RawClient } from '../support/raw-client.ts'

/** A PUBLISH in JSON form, with payload and correlation data as text. */
export interface ExpectedMessage {
  readonly topic: string
  readonly payload: string
  readonly qos: number
  readonly retain: boolean
  readonly properties: unknown
}

export interface Expected {
  /** Messages queued for `reader` on node-0, in order. */
  readonly queued: readonly ExpectedMessage[]
  /** Messages queued for the MQTT 3.1.1 client `old-reader` on node-0. */
  readonly queuedOld: readonly ExpectedMessage[]
  /** Messages queued for `member` through a shared subscription. */
  readonly shared: readonly ExpectedMessage[]
  /** Unfinished QoS 2 deliveries to the client `halfway`: one awaits PUBCOMP, the other PUBREC. */
  readonly halfway: { readonly releasedId: number; readonly sentId: number; readonly sent: ExpectedMessage }
  /** The packet id for which the client `publisher` got PUBREC but sent no PUBREL. Its message is in `queued`. */
  readonly receivedId: number
  /** Messages for `away` on node-1, published while that node was down. They are in node-0's outbox. */
  readonly away: readonly ExpectedMessage[]
  /** Entries in node-0's outbox. Not knowing node-1's subscriptions, node-0 spools every message, and can use several entries for one. */
  readonly outboxMessages: number
  /** Retained messages under `retained/`, sorted by topic. */
  readonly retained: readonly ExpectedMessage[]
}

export const expectedFile = 'expected.json'
export const never = 0xffff_ffff

/** Connects a client without Clean Start; an MQTT 5 client asks for a session that never expires. Returns the CONNACK's result. */
export async function resume(
  port: number,
  clientId: string,
  version: 4 | 5 = 5,
): Promise<{ client: RawClient; isPresent: boolean; reasonCode: number }> {
  const client = await RawClient.open(port, version)
  const properties = version === 5 ? { properties: { sessionExpiryInterval: never } } : {}
  const { sessionPresent, reasonCode = 0 } = await client.connect({ clientId, clean: false, ...properties })
  return { client, isPresent: sessionPresent, reasonCode }
}

/** Converts a received message for comparison with an expected one. */
export function asExpected({ topic, payload, qos, retain, properties }: IPublishPacket): ExpectedMessage {
  const correlationData = properties?.correlationData
  const shown = { ...properties, ...(correlationData && { correlationData: String(correlationData) }) }
  const asJson: unknown = JSON.parse(JSON.stringify(shown))
  return { topic, payload: String(payload), qos, retain, properties: asJson }
}

export async function readExpected(directory: string): Promise<Expected> {
  return JSON.parse(await readFile(join(directory, expectedFile), 'utf8')) as Expected
}
