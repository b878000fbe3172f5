import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { polling } from '../../support/polling.ts'

const PUBLISHERS = 4
const PUBLISH_INTERVAL_MS = 200
const CONNECTED_SUBSCRIBERS = 6
const OFFLINE_SUBSCRIBERS = 30
/** Each message goes to one topic, and each subscriber has one. */
const TOPICS = 6

const { until, eventually } = polling({ timeoutMs: 300_000, intervalMs: 250 })

interface Message {
  readonly topic: string
  readonly payload: string
}

interface Subscriber {
  readonly clientId: string
  readonly topic: string
  readonly staysConnected: boolean
  readonly received: Set<string>
  connections: number
  client?: MqttClient | undefined
}

/** QoS 1 publishers, and persistent subscribers of which most are offline. All of them reconnect by themselves. */
export class Load {
  #broker: IClientOptions
  #acknowledged: Message[] = []
  #sent = 0
  #publishers: MqttClient[] = []
  readonly #lostSessions: string[] = []
  readonly #subscribers: Subscriber[] = Array.from(
    { length: CONNECTED_SUBSCRIBERS + OFFLINE_SUBSCRIBERS },
    (_, index) => ({
      clientId: `subscriber-${index}`,
      topic: `load/${index % TOPICS}`,
      staysConnected: index < CONNECTED_SUBSCRIBERS,
      received: new Set(),
      connections: 0,
    }),
  )
  #lastAcknowledgedMs = 0
  #longestPauseMs = 0

  constructor(broker: IClientOptions) {
    this.#broker = broker
  }

  /** Creates the sessions, and starts the publishers. */
  async start(): Promise<void> {
    await Promise.all(
      this.#subscribers.map(async subscriber => {
        const client = this.#connectSubscriber(subscriber)
        await until(() => client.connected, `${subscriber.clientId} is connected`)
        await eventually(() => client.subscribeAsync(subscriber.topic, { qos: 1 }))
      }),
    )
    await this.#disconnectOfflineSubscribers()
    this.#startPublishers()
    await this.progress()
  }

  /** Waits until the broker has acknowledged some more messages. */
  async progress(): Promise<void> {
    const wanted = this.#acknowledged.length + 4 * TOPICS
    await until(() => this.#acknowledged.length >= wanted, 'more messages are acknowledged')
  }

  /** Asserts that every subscriber finds its session, and receives all messages that were acknowledged until now. */
  async assertNothingLost(): Promise<void> {
    await this.progress()
    const expected = [...this.#acknowledged]
    const offline = this.#subscribers.filter(({ staysConnected }) => !staysConnected)
    for (const subscriber of offline) this.#connectSubscriber(subscriber)
    const problems = (): string[] =>
      this.#subscribers.flatMap(({ clientId, topic, received, client }) => {
        if (client?.connected !== true) return [`${clientId} cannot connect`]
        const missing = expected.filter(message => message.topic === topic && !received.has(message.payload))
        return missing.length > 0 ? [`${clientId} lacks ${missing.length}, first ${missing[0]?.payload}`] : []
      })
    try {
      await eventually(() => this.#lostSessions.length > 0 || assert.deepEqual(problems(), []))
      assert.deepEqual(this.#lostSessions, [], 'sessions were lost')
    } finally {
      await this.#disconnectOfflineSubscribers()
    }
    const pause = (this.#longestPauseMs / 1000).toFixed(1)
    console.log(`      ${expected.length} messages acknowledged so far; longest pause ${pause} s`)
    this.#longestPauseMs = 0
  }

  /** The number of messages that were acknowledged. */
  get acknowledged(): number {
    return this.#acknowledged.length
  }

  /** Continues after `stop`, on a restored broker that has only the first `acknowledged` messages. */
  resume(broker: IClientOptions, acknowledged: number): void {
    this.#broker = broker
    this.#acknowledged = this.#acknowledged.slice(0, acknowledged)
    for (const subscriber of this.#subscribers)
      if (subscriber.staysConnected) this.#connectSubscriber(subscriber)
    this.#startPublishers()
  }

  async stop(): Promise<void> {
    const clients = [...this.#publishers, ...this.#subscribers.flatMap(({ client }) => client ?? [])]
    await Promise.all(clients.map(client => client.endAsync(true)))
  }

  #connect(options: IClientOptions): MqttClient {
    const defaults = { protocolVersion: 5, keepalive: 15, reconnectOnConnackError: true } as const
    return mqtt.connect({ ...this.#broker, ...defaults, ...options }).on('error', () => {})
  }

  #connectSubscriber(subscriber: Subscriber): MqttClient {
    const { clientId, received } = subscriber
    const properties = { sessionExpiryInterval: 86_400 }
    subscriber.client = this.#connect({ clientId, clean: false, resubscribe: false, properties })
      .on('message', (_topic, payload) => received.add(String(payload)))
      .on('connect', ({ sessionPresent }) => {
        if (subscriber.connections++ > 0 && !sessionPresent) this.#lostSessions.push(clientId)
      })
    return subscriber.client
  }

  async #disconnectOfflineSubscribers(): Promise<void> {
    for (const subscriber of this.#subscribers.filter(({ staysConnected }) => !staysConnected)) {
      await subscriber.client?.endAsync(true)
      subscriber.client = undefined
    }
  }

  #startPublishers(): void {
    this.#lastAcknowledgedMs = Date.now()
    this.#publishers = Array.from({ length: PUBLISHERS }, (_, index) =>
      this.#connect({ clientId: `publisher-${index}` }),
    )
    for (const client of this.#publishers) void this.#keepPublishing(client)
  }

  async #keepPublishing(client: MqttClient): Promise<void> {
    for (; !client.disconnecting; await delay(PUBLISH_INTERVAL_MS)) {
      const number = this.#sent++
      const message = { topic: `load/${number % TOPICS}`, payload: String(number) }
      try {
        await client.publishAsync(message.topic, message.payload, { qos: 1 })
      } catch {
        // The broker may refuse a message. It guarantees only those that it acknowledges.
        continue
      }
      this.#acknowledged.push(message)
      this.#longestPauseMs = Math.max(this.#longestPauseMs, Date.now() - this.#lastAcknowledgedMs)
      this.#lastAcknowledgedMs = Date.now()
    }
  }
}
