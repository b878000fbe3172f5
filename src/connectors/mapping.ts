/** Selects and reshapes the messages of a sink or bridge. */
import { isInProcessId } from '../../core/in-process.ts'
import type { ConnectorDefinition } from '../../core/ports/queues.ts'
import type { ConnectorMessage } from '../../core/ports/connectors.ts'
import type { Publication } from '../../core/publication.ts'
import { Compiler, type Evaluate } from '../pipeline/expression.ts'
import { expressionKeys } from '../pipeline/expression-keys.ts'
import { isDeletion, MESSAGE_VARIABLES, MessageScope } from '../pipeline/scope.ts'
import { payloadTemplate, textTemplate, type PayloadTemplate } from '../pipeline/template.ts'

const VARIABLES = { ...MESSAGE_VARIABLES, id: 'string' }
/** These variables have no value until the message is enqueued. */
const QUEUE_VARIABLES = ['id', 'now', 'time']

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
  readonly topic?: string
  readonly topics?: readonly unknown[] | undefined
  readonly key?: string | undefined
  readonly format?: 'envelope' | 'lines' | undefined
}

/** With `columns`, the payload is the row as a JSON object. */
export interface MappedMessage extends ConnectorMessage {
  readonly kafkaTopic?: string | undefined
  readonly kafkaKey?: string | undefined
}

class MappingScope extends MessageScope<ConnectorMessage> {
  get id(): string {
    return this.message.id
  }
}

export class Mapping {
  readonly #definition: MappedDefinition
  readonly #where: Evaluate<boolean> | undefined
  readonly #whereReadsPayload: boolean
  readonly #whereNeedsQueue: boolean
  readonly #payload: Evaluate<string> | undefined
  readonly #kafkaTopic: Evaluate<string> | undefined
  readonly #kafkaKey: Evaluate<string> | undefined

  constructor(definition: MappedDefinition) {
    const { where, columns, payload = columns, topic, key } = definition
    const compiler = new Compiler(VARIABLES)
    this.#definition = definition
    if (where !== undefined) this.#where = compiler.condition(where)
    this.#whereReadsPayload = compiler.readsPayload
    this.#whereNeedsQueue = QUEUE_VARIABLES.some(name => compiler.reads.has(name))
    if (payload !== undefined) this.#payload = payloadTemplate(compiler, payload)
    if (topic !== undefined) this.#kafkaTopic = textTemplate(compiler, topic)
    if (key !== undefined) this.#kafkaKey = textTemplate(compiler, key)
  }

  /** Decides whether to enqueue a message. After an error it is kept, so that `map` rejects it and it can be redriven. */
  wants(publication: Publication): boolean {
    if (this.#where === undefined || this.#whereNeedsQueue) return true
    try {
      return this.#selects(new MessageScope(publication, clientIdOf(publication), 0))
    } catch {
      return true
    }
  }

  /** Returns undefined if `where` excludes the message, and throws if it cannot be mapped. */
  map(message: ConnectorMessage): MappedMessage | undefined {
    const { id, topic, qos, retain, stamp, enqueuedUs, properties, expiresInMs, publisher } = message
    const scope = new MappingScope(message, clientIdOf(message), enqueuedUs / 1000)
    if (!this.#selects(scope)) return undefined
    const { format, topics } = this.#definition
    const template = this.#isBridgedDeletion(scope) ? undefined : this.#payload
    const payload = template === undefined ? message.payload : Buffer.from(template(scope))
    if (format === 'lines' && (payload.includes(0x0a) || payload.includes(0x0d)))
      throw new Error('the line contains a line break')
    const kafkaTopic = this.#kafkaTopic?.(scope)
    if (kafkaTopic !== undefined && topics?.includes(kafkaTopic) === false)
      throw new Error(`the Kafka topic ${kafkaTopic.slice(0, 249)} is not listed in topics`)
    const kafkaKey = this.#kafkaKey?.(scope)
    return {
      id,
      topic,
      payload,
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

function clientIdOf({ publisher = '' }: Pick<ConnectorMessage, 'publisher'>): string {
  return isInProcessId(publisher) ? '' : publisher
}
