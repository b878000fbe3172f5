/** Converts a message for `onPublish`, and validates the hook's result. `nowMs` is `Timeline` time. */
import { isUtf8 } from 'node:buffer'
import type { HookVerdict } from '../../core/ports/publish-hook.ts'
import type { MessageLimits } from '../../core/ports/rules.ts'
import type { Publication } from '../../core/publication.ts'
import { withMarkersFor } from '../mqtt/bridges/loop-marker.ts'
import {
  publicationOf,
  type MessageProperties,
  type OutgoingMessage,
  type ReceivedMessage,
} from '../mqtt/in-process/messages.ts'
import { propertiesOf } from '../mqtt/wire/message-properties.ts'
import { derive } from '../rules/pipeline/derived-message.ts'
import { REJECTIONS } from '../rules/pipeline/rule-schema.ts'
import { isPlainObject } from '../rules/pipeline/scope.ts'

/** `qos` is accepted if it is unchanged, so that a hook can return `{ ...message, topic }`. */
const FIELDS = ['topic', 'payload', 'retain', 'properties', 'qos']

export function hookMessageOf(message: Publication, nowMs: number): ReceivedMessage {
  const { topic, payload, qos, retain } = message
  return { topic, payload: Buffer.from(payload), qos, retain, properties: decodeProperties(message, nowMs) }
}

/** Throws if the result is invalid. */
export function verdictOf(
  result: unknown,
  message: Publication,
  nowMs: number,
  limits: MessageLimits,
): HookVerdict {
  if (result === undefined) return message
  if (!isPlainObject(result)) throw new Error('the result must be undefined or an object')
  const { reject, drop, qos = message.qos, properties } = result
  if (typeof reject === 'string' && Object.hasOwn(REJECTIONS, reject)) {
    const reasonCode = REJECTIONS[reject as keyof typeof REJECTIONS]
    return { reasonCode, detail: `rejected by the onPublish hook: ${reject}`, isPolicy: true }
  }
  if (drop === true) return 'dropped'
  const invalid = Object.keys(result).find(key => !FIELDS.includes(key))
  if (invalid !== undefined) throw new Error(`the result has an invalid field: ${invalid}`)
  if (qos !== message.qos) throw new Error('the result cannot change qos')
  const { topic = message.topic, payload = message.payload, retain = message.retain } = result
  const given = publicationOf({ topic, payload, retain, properties } as OutgoingMessage, nowMs)
  const changes = {
    payload: given.payload,
    retain: given.retain,
    ...(given.topic !== message.topic && { topic: given.topic }),
    ...(properties !== undefined && {
      properties: withMarkersFor(message, given),
      expiresAtMs: given.expiresAtMs,
    }),
  }
  const changed = derive(message, changes, limits)
  if (propertiesOf(changed)?.payloadFormatIndicator === true && !isUtf8(changed.payload))
    throw new Error('the new payload is declared as UTF-8, but is not')
  return changed
}

function decodeProperties(message: Publication, nowMs: number): MessageProperties {
  const { expiresAtMs } = message
  const { correlationData, userProperties, ...others } = propertiesOf(message) ?? {}
  return {
    ...others,
    ...(expiresAtMs !== undefined && {
      messageExpiryInterval: Math.max(0, Math.ceil((expiresAtMs - nowMs) / 1000)),
    }),
    ...(correlationData !== undefined && { correlationData: Buffer.from(correlationData, 'base64') }),
    ...(userProperties !== undefined && { userProperties: byName(userProperties) }),
  }
}

function byName(pairs: readonly (readonly [string, string])[]): Record<string, string | string[]> {
  const values = new Map<string, string[]>(pairs.map(([name]) => [name, []]))
  for (const [name, value] of pairs) values.get(name)?.push(value)
  return Object.fromEntries([...values].map(([name, all]) => [name, all.length > 1 ? all : String(all)]))
}
