/** The variables that expressions read. Each is computed on first use, so a condition on the topic never parses the payload. */
import { isUtf8 } from 'node:buffer'
import { isDeeperThan, isObject, tryParseJson } from '../../../core/json-value.ts'
import type { Publication } from '../../../core/publication.ts'
import { propertiesOf } from '../../mqtt/wire/message-properties.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { withExactNumbers } from './exact-number.ts'

/** Parsing blocks the event loop, so a larger payload is not read. */
const READABLE_BYTES_MAX = 1024 * 1024
const JSON_DEPTH_MAX = 64
/** JSON may escape any letter of a name. */
const MAY_NAME_CONSTRUCTOR = /constructor"|\\u00[67]/

/** Its message never quotes the payload. */
export class UnreadablePayloadError extends Error {}

/** CEL types, by variable name. */
export type Variables = Readonly<Record<string, string>>

export const PAYLOAD_VARIABLES: Variables = { size: 'int', payload: 'bytes', text: 'string', json: 'dyn' }

export const MESSAGE_VARIABLES: Variables = {
  ...PAYLOAD_VARIABLES,
  topic: 'string',
  levels: 'list<string>',
  qos: 'int',
  retain: 'bool',
  props: 'map<string, string>',
  clientId: 'string',
  now: 'int',
  time: 'string',
}

export class PayloadScope {
  readonly #payload: Uint8Array
  #text: string | undefined
  /** The parsed payload, or the error, which is kept so that no payload is parsed twice. */
  #document: unknown
  #exactDocument: unknown
  #json: unknown

  constructor(payload: Uint8Array) {
    this.#payload = payload
  }

  get size(): bigint {
    return BigInt(this.#payload.length)
  }

  get payload(): Buffer {
    if (this.#payload.length > READABLE_BYTES_MAX)
      throw new UnreadablePayloadError(
        `a payload above ${READABLE_BYTES_MAX} bytes cannot be read as bytes, text or JSON`,
      )
    return asBuffer(this.#payload)
  }

  get text(): string {
    if (this.#text !== undefined) return this.#text
    const text = this.payload.toString()
    if (text.includes('\ufffd') && !isUtf8(this.#payload))
      throw new UnreadablePayloadError('the payload is not UTF-8')
    return (this.#text = text)
  }

  /** The payload as `JSON.parse` returns it. */
  get document(): unknown {
    if (this.#document === undefined) {
      try {
        this.#document = parseJson(this.text)
      } catch (error) {
        this.#document = error
      }
    }
    if (this.#document instanceof Error) throw this.#document
    return this.#document
  }

  /** Like `document`, with an `ExactNumber` for each number that a double cannot hold. */
  get exactDocument(): unknown {
    return (this.#exactDocument ??= withExactNumbers(this.document, this.text))
  }

  /** The CEL library reads an object's `constructor` to find its type, so a document with such a field is converted to maps. */
  get json(): unknown {
    return (this.#json ??= MAY_NAME_CONSTRUCTOR.test(this.text)
      ? withMaps(this.exactDocument)
      : this.exactDocument)
  }
}

export type Message = Pick<Publication, 'topic' | 'payload' | 'qos' | 'retain' | 'properties'>

export class MessageScope<M extends Message = Message> extends PayloadScope {
  readonly clientId: string
  readonly #nowMs: number
  #message: M
  #levels: readonly string[] | undefined
  #props: ReadonlyMap<string, string> | undefined

  constructor(message: M, clientId: string, nowMs: number) {
    super(message.payload)
    this.#message = message
    this.clientId = clientId
    this.#nowMs = Math.floor(nowMs)
  }

  get message(): M {
    return this.#message
  }

  /** The new message must have the same payload. */
  set message(message: M) {
    this.#message = message
    this.#levels = this.#props = undefined
  }

  get topic(): string {
    return this.#message.topic
  }

  get levels(): readonly string[] {
    return (this.#levels ??= this.topic.split('/'))
  }

  get qos(): bigint {
    return BigInt(this.#message.qos)
  }

  get retain(): boolean {
    return this.#message.retain
  }

  get props(): ReadonlyMap<string, string> {
    return (this.#props ??= new Map(userPropertiesOf(this.#message.properties)))
  }

  get now(): bigint {
    return BigInt(this.#nowMs)
  }

  get time(): string {
    return new Date(this.#nowMs).toISOString()
  }
}

/** True if the message deletes its topic's retained message. */
export function isDeletion({ retain, payload }: Message): boolean {
  return retain && payload.length === 0
}

export function userPropertiesOf(properties: Uint8Array | undefined): [name: string, value: string][] {
  return propertiesOf({ properties })?.userProperties ?? []
}

function parseJson(text: string): unknown {
  const value = tryParseJson(text)
  // The parser's own message quotes the payload, which must stay out of logs.
  if (value === undefined) throw new UnreadablePayloadError('the payload is not JSON')
  if (text.length > 2 * JSON_DEPTH_MAX && isDeeperThan(value, JSON_DEPTH_MAX))
    throw new UnreadablePayloadError(`the payload is nested more than ${JSON_DEPTH_MAX} levels deep`)
  return value
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return isObject(value) && Object.getPrototypeOf(value) === Object.prototype
}

function withMaps(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withMaps)
  if (!isPlainObject(value)) return value
  return new Map(Object.entries(value).map(([name, inner]) => [name, withMaps(inner)]))
}
