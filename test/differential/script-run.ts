import type { IPublishPacket, QoS } from 'mqtt-packet'
import { ScriptClient } from './script-client.ts'
import {
  type Message,
  messagesOf,
  publisherOf,
  type Request,
  type Script,
  SERVICE,
  type Step,
} from './script.ts'

/** A node delays the first PUBLISH of a resumed session until its routes are in effect, but no longer than the barrier `settled`. */
const SETTLED_TIMEOUT_MS = 200
const DISCONNECT_CODES = { DISCONNECT: 0, 'DISCONNECT with will': 4, closing: undefined }
/** The label of the messages that are published while a SUBSCRIBE is in progress. Their number varies. */
export const BUSY_LABEL = `${SERVICE}#busy`

export interface Delivery {
  readonly round: number
  readonly client: string
  readonly connection: number
  readonly identifier: number | undefined
  readonly topic: string
  readonly label: string
  readonly qos: QoS
  readonly wasPublishedAtQos0: boolean
  readonly isDuplicate: boolean
  readonly hasRetainFlag: boolean
  /** True for a message that was published with RETAIN, which includes deletions. */
  readonly isWrite: boolean
  readonly isEmpty: boolean
  /** The payload's size and the properties. */
  readonly content: string
}

/** Plays a script on one broker, round by round, and records what its clients see. */
export class ScriptRun {
  readonly deliveries: Delivery[] = []
  /** For each round: Session Present, and the reason codes of SUBACK and UNSUBACK. */
  readonly responses: string[][] = []
  /** For each round: the label by topic that a new subscriber gets afterwards. The current round's map fills as its messages arrive. */
  readonly stored: Map<string, string>[] = []
  /** The labels of responses that may be lost at QoS 0, because the routes of their resumed session took too long. */
  readonly uncertain = new Set<string>()
  readonly #script: Script
  readonly #ports: readonly number[]
  readonly #clients = new Map<string, ScriptClient>()
  readonly #messages: ReadonlyMap<string, Message>
  /** The label of each topic's latest deletion. */
  readonly #deletions = new Map<string, string>()
  readonly #markers = new Set<string>()
  readonly #reconnected = new Set<ScriptClient>()
  #newSubscriber: ScriptClient | undefined
  #round = -1

  /** `ports` has one entry for each node. */
  constructor(script: Script, ports: readonly number[]) {
    this.#script = script
    this.#ports = ports
    this.#messages = new Map(script.rounds.flatMap(messagesOf).map(message => [message.label, message]))
    for (const options of script.clients)
      this.#clients.set(
        options.name,
        new ScriptClient(script.name, options, packet => this.#record(options.name, packet)),
      )
  }

  async playNextRound(): Promise<void> {
    await this.#newSubscriber?.leave(0)
    const round = this.#script.rounds[++this.#round]!
    const messages = messagesOf(round)
    this.responses.push([])
    for (const { topic, label, bytes } of messages) if (bytes === 0) this.#deletions.set(topic, label)
    for (const stage of round.stages) await Promise.all(stage.map(step => this.#play(step)))
    await this.#flush(new Set([SERVICE, ...messages.map(({ label }) => publisherOf(label))]))
    await this.#readStored()
  }

  close(): void {
    for (const client of [...this.#clients.values(), this.#newSubscriber]) client?.close()
  }

  async #play(step: Step): Promise<unknown> {
    const client = this.#clients.get(step.client)!
    const note = (response: string): unknown => this.responses.at(-1)!.push(`${client.name}: ${response}`)
    switch (step.does) {
      case 'connect': {
        const isPresent = await client.connect(this.#port(step.node), step.isCleanStart, step.will)
        note(`Session Present ${isPresent}`)
        this.#reconnected.add(client)
        if (step.request === undefined) return
        const delayMs = await this.#request(client, step.request)
        if (delayMs >= SETTLED_TIMEOUT_MS) this.uncertain.add(step.request.response.label)
        return
      }
      case 'leave':
        await client.leave(DISCONNECT_CODES[step.by])
        return step.triggers && this.#untilServiceHas(step.triggers)
      case 'subscribe': {
        const { subscription, request, busyTopic } = step
        const subscribed = client.subscribe(subscription)
        await Promise.all([
          subscribed.then(code => note(`SUBACK ${code} for ${subscription.filter}`)),
          request && this.#request(client, request),
          busyTopic !== undefined && this.#publishUntil(subscribed, busyTopic),
        ])
        return
      }
      case 'unsubscribe':
        return note(`UNSUBACK ${await client.unsubscribe(step.filter)} for ${step.filter}`)
      case 'publish':
        return client.publish(step.messages)
      case 'stop acknowledging':
        return client.stopAcknowledging()
      case 'stop reading':
        return client.stopReading()
      case 'catch up':
        return client.catchUp()
    }
  }

  /** Returns how long the request took to reach the service, in milliseconds. */
  async #request(client: ScriptClient, { message, response }: Request): Promise<number> {
    const startMs = performance.now()
    const respond = async (): Promise<number> => {
      await this.#untilServiceHas(message)
      const arrivalMs = performance.now()
      await this.#service.publish([response])
      return arrivalMs
    }
    const [arrivalMs] = await Promise.all([respond(), client.publish([message])])
    return arrivalMs - startMs
  }

  async #publishUntil(end: Promise<unknown>, topic: string): Promise<void> {
    const ended = end.then(() => true)
    do await this.#service.publish([{ label: BUSY_LABEL, topic, qos: 0, retain: false }])
    while (!(await Promise.race([ended, this.#service.ping().then(() => false)])))
  }

  #untilServiceHas({ label }: Message): Promise<void> {
    const hasIt = (): boolean => this.deliveries.some(each => each.client === SERVICE && each.label === label)
    return this.#service.until(hasIt, label)
  }

  /** Each publisher sends a marker to all clients. A client that has the marker has that publisher's earlier messages too. */
  async #flush(publishers: ReadonlySet<string>): Promise<void> {
    const topic = `${this.#script.name}-markers`
    // For a resumed session, SUBACK also confirms that all nodes know its new routes.
    await Promise.all([...this.#reconnected].map(client => client.subscribe({ filter: topic, qos: 1 })))
    this.#reconnected.clear()
    const labels = [...publishers].map(name => `${name}#marker${this.#round}`)
    const send = (label: string): Promise<void> =>
      this.#clients.get(publisherOf(label))!.publish([{ label, topic, qos: 1, retain: false }])
    const receive = async (client: ScriptClient): Promise<void> => {
      for (const label of labels)
        await client.until(() => this.#markers.has(`${client.name} ${label}`), label)
    }
    await Promise.all([...labels.map(send), ...[...this.#clients.values()].map(receive)])
  }

  async #readStored(): Promise<void> {
    const stored = new Map<string, string>()
    this.stored.push(stored)
    const options = { name: `new${this.#round}`, version: 4, isPersistent: false } as const
    this.#newSubscriber = new ScriptClient(this.#script.name, options, ({ topic, payload }) => {
      if (payload.length === 0) stored.delete(topic)
      else stored.set(topic, labelOf(payload))
    })
    await this.#newSubscriber.connect(this.#port(this.#round), true)
    await this.#newSubscriber.subscribe({ filter: `${this.#script.name}/#`, qos: 0 })
    await this.#newSubscriber.ping()
  }

  /** A message with several subscription identifiers counts as one delivery for each. */
  #record(client: string, { topic, payload, qos, dup, retain, properties = {} }: IPublishPacket): void {
    const isEmpty = payload.length === 0
    const label = isEmpty ? (this.#deletions.get(topic) ?? 'unknown#deletion') : labelOf(payload)
    if (label.includes('#marker')) return void this.#markers.add(`${client} ${label}`)
    const { subscriptionIdentifier, messageExpiryInterval, ...others } = properties
    const content = [
      `${payload.length} bytes`,
      ...(messageExpiryInterval === undefined ? [] : ['expires']),
      ...Object.entries(others)
        .map(([name, value]) => `${name}=${JSON.stringify(value)}`)
        .sort(),
    ].join(', ')
    for (const identifier of [subscriptionIdentifier].flat())
      this.deliveries.push({
        round: this.#round,
        client,
        connection: this.#clients.get(client)!.connections,
        identifier,
        topic,
        label,
        qos,
        isDuplicate: dup,
        hasRetainFlag: retain,
        wasPublishedAtQos0: this.#messages.get(label)?.qos === 0,
        isWrite: this.#messages.get(label)?.retain === true,
        isEmpty,
        content,
      })
  }

  get #service(): ScriptClient {
    return this.#clients.get(SERVICE)!
  }

  #port(node: number): number {
    return this.#ports[node % this.#ports.length]!
  }
}

function labelOf(payload: Buffer | string): string {
  return String(payload.slice(0, 40)).split(' ')[0]!
}
