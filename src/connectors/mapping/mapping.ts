/** Selects and reshapes the messages of a sink or bridge. */
import { networkClientId } from '../../../core/in-process.ts'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'
import type { ConnectorMessage } from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { Compiler, type Evaluate } from '../../rules/pipeline/expression.ts'
import { expressionKeys } from '../../rules/pipeline/expression-keys.ts'
import { isDeletion, MESSAGE_VARIABLES, MessageScope } from '../../rules/pipeline/scope.ts'
import {
  payloadTemplate,
  textTemplate,
  valueTemplate,
  type PayloadTemplate,
} from '../../rules/pipeline/template.ts'
import { LineFormat } from './lines.ts'

const VARIABLES = { ...MESSAGE_VARIABLES, id: 'string', nowMicros: 'int' }
/** These variables have no value until the message is enqueued. */
const QUEUE_VARIABLES = ['id', 'now', 'nowMicros', 'time']

export const mappingValues = expressionKeys(VARIABLES)

export const mappingKeys = {
  where: mappingValues.condition.optional().describe('CEL condition that a message must meet to be sent'),
  payload: mappingValues.payload
    .optional()
    .describe('template that replaces the payload: a string, or a mapping that produces JSON'),
}

export interface MappedDefinition extends ConnectorDefinition {
  readonly where?: string | undefined
  readonly payload?: PayloadTemplate | undefined
  readonly columns?: Readonly<Record<string, string>> | undefined
  readonly url?: string
  readonly topic?: string
  readonly topics?: readonly unknown[] | undefined
  readonly key?: string | undefined
  readonly format?: 'envelope' | 'lines' | 'message' | undefined
}

export interface MappedMessage extends ConnectorMessage {
  /** The values of `columns`, by name. */
  readonly row?: ReadonlyMap<string, unknown> | undefined
  readonly kafkaTopic?: string | undefined
  readonly kafkaKey?: string | undefined
}

class MappingScope extends MessageScope<ConnectorMessage> {
  get id(): string {
    return this.message.id
  }

  get nowMicros(): bigint {
    return BigInt(this.message.enqueuedUs)
  }
}

export class Mapping {
  readonly #definition: MappedDefinition
  readonly #where: Evaluate<boolean> | undefined
  readonly #whereReadsPayload: boolean
  readonly #whereNeedsQueue: boolean
  readonly #payload: Evaluate<string> | undefined
  readonly #columns: (readonly [name: string, valueOf: Evaluate<unknown>])[] | undefined
  readonly #lines: LineFormat | undefined
  readonly #kafkaTopic: Evaluate<string> | undefined
  readonly #kafkaKey: Evaluate<string> | undefined

  constructor(definition: MappedDefinition) {
    const { where, columns, payload, topic, key, format, url = '' } = definition
    const compiler = new Compiler(VARIABLES)
    this.#definition = definition
    if (where !== undefined) this.#where = compiler.condition(where)
    this.#whereReadsPayload = compiler.readsPayload
    this.#whereNeedsQueue = QUEUE_VARIABLES.some(name => compiler.reads.has(name))
    if (payload !== undefined) this.#payload = payloadTemplate(compiler, payload)
    if (columns !== undefined)
      this.#columns = Object.entries(columns).map(([name, text]) => [name, valueTemplate(compiler, text)])
    if (format === 'lines') this.#lines = new LineFormat(url, payload)
    if (topic !== undefined) this.#kafkaTopic = textTemplate(compiler, topic)
    if (key !== undefined) this.#kafkaKey = textTemplate(compiler, key)
  }

  /** Decides whether to enqueue a message. After an error it is kept, so that `map` rejects it and it can be redriven. */
  wants(publication: Publication): boolean {
    if (this.#where === undefined || this.#whereNeedsQueue) return true
    try {
      return this.#selects(new MessageScope(publication, networkClientId(publication.publisher), 0))
    } catch {
      return true
    }
  }

  /** Returns undefined if `where` excludes the message, and throws if it cannot be mapped. */
  map(message: ConnectorMessage): MappedMessage | undefined {
    const { id, topic, qos, retain, stamp, enqueuedUs, properties, expiresInMs, publisher } = message
    const scope = new MappingScope(message, networkClientId(publisher), enqueuedUs / 1000)
    if (!this.#selects(scope)) return undefined
    const { topics } = this.#definition
    const template = this.#isBridgedDeletion(scope) ? undefined : this.#payload
    const payload = template === undefined ? message.payload : Buffer.from(template(scope))
    const kafkaTopic = this.#kafkaTopic?.(scope)
    if (kafkaTopic !== undefined && topics?.includes(kafkaTopic) === false)
      throw new Error(`the Kafka topic ${kafkaTopic.slice(0, 249)} is not listed in topics`)
    const kafkaKey = this.#kafkaKey?.(scope)
    return {
      id,
      topic,
      payload: this.#lines?.encode(payload, enqueuedUs) ?? payload,
      row: this.#columns && new Map(this.#columns.map(([name, valueOf]) => [name, valueOf(scope)])),
      qos,
      retain,
      stamp,
      enqueuedUs,
      properties,
      expiresInMs,
      publisher,
      kafkaTopic,
      kafkaKey,
    }
  }

  #selects(scope: MessageScope): boolean {
    return (this.#whereReadsPayload && this.#isBridgedDeletion(scope)) || this.#where?.(scope) !== false
  }

  /** A bridge sends a deletion unchanged, or the remote broker would keep the retained message. */
  #isBridgedDeletion({ message }: MessageScope): boolean {
    return this.#definition.type === 'mqtt' && isDeletion(message)
  }
}
