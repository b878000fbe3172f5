/** Generates a script from a seed. It avoids the differences that FROM-MOSQUITTO.md lists under "Delivery". */
import type { QoS } from 'mqtt-packet'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import {
  type ClientOptions,
  isContested,
  LATECOMER,
  type Message,
  READER,
  type Request,
  type Round,
  type Script,
  SERVICE,
  SLOW_NODE,
  type Step,
  type Subscription,
  writesOf,
} from './script.ts'

const NODES = [0, 1, 2]
const FAST_NODES = NODES.filter(node => node !== SLOW_NODE)
const QOS: readonly QoS[] = [0, 1, 2]
const TOPICS = ['kitchen', 'hall', 'attic'].flatMap(room =>
  ['', '/light', '/heat'].map(device => `home/${room}${device}`),
)
const FILTERS = ['#', 'home/#', 'home/+/light', 'home/kitchen/#', 'home/kitchen/light', '+/+', 'status/+']
const RANDOM_ROUNDS = 5

interface Client extends ClientOptions {
  node: number
  readonly subscriptions: Map<string, Subscription>
  /** The will of the current connection. */
  will?: Message
}

export function generateScript(seed: number): Script {
  return new Generator(seed).generate()
}

class Generator {
  readonly #name: string
  readonly #random: SeededRandom
  readonly #rounds: Round[] = []
  readonly #apps: Client[]
  readonly #devices: Client[]
  /** Persistent clients that only send requests. */
  readonly #handsets: Client[]
  readonly #service: Client
  readonly #latecomer: Client
  readonly #reader: Client
  #lastNumber = 0

  constructor(seed: number) {
    this.#name = `seed${seed}`
    this.#random = new SeededRandom(seed)
    this.#apps = this.#times(4, 5, index => this.#client(`app${index}`, index < 2 || this.#chance(0.5)))
    this.#devices = this.#times(2, 3, index => this.#client(`device${index}`, this.#chance(0.5)))
    this.#handsets = this.#times(4, 6, index => this.#client(`handset${index}`, true))
    this.#service = this.#client(SERVICE, false)
    this.#latecomer = this.#client(LATECOMER, this.#chance(0.5))
    this.#reader = this.#client(READER, this.#chance(0.5))
  }

  generate(): Script {
    const clients = [
      ...this.#apps,
      ...this.#devices,
      ...this.#handsets,
      this.#service,
      this.#latecomer,
      this.#reader,
    ]
    this.#add(this.#setup(clients))
    const kinds = [
      () => this.#traffic(),
      () => this.#traffic(),
      () => this.#subscriptionChanges(),
      () => this.#wills(),
      () => this.#requests(),
      () => this.#replay(),
    ]
    for (let round = 0; round < RANDOM_ROUNDS; round++) this.#add(this.#pick(kinds)())
    this.#add(this.#roaming())
    return { name: this.#name, clients, rounds: this.#rounds }
  }

  /** One client then overwrites the contested topics, so that the next round starts with the same retained messages on every broker. */
  #add(round: Round): void {
    this.#rounds.push(round)
    const contested = [...writesOf(round)].filter(([, writes]) => isContested(writes))
    if (contested.length === 0) return
    const writer = this.#pick(this.#apps)
    const messages = contested.map(([topic]) => this.#message(writer, topic, { retain: true }))
    this.#rounds.push({ title: 'overwrite', stages: [[{ client: writer.name, does: 'publish', messages }]] })
  }

  #setup(clients: readonly Client[]): Round {
    const connects = clients.map(client => this.#connect(client, true))
    const subscriptions = [
      this.#subscribe(this.#service, { filter: `${this.#name}/status/+`, qos: 1 }),
      this.#subscribe(this.#service, { filter: `${this.#name}-requests`, qos: 2 }),
      this.#subscribe(this.#reader, { filter: `${this.#name}-events`, qos: 0 }),
      ...[...this.#apps, ...this.#handsets].map(client => this.#subscribeToResponses(client)),
      ...this.#apps.flatMap(app => this.#some(FILTERS, 1, 3).map(filter => this.#subscribeApp(app, filter))),
    ]
    return { title: 'setup', stages: [connects, subscriptions] }
  }

  /** Several clients publish at once, while subscribers stall, move to other nodes or subscribe. */
  #traffic(): Round {
    const [roamer] = this.#some(this.#persistentApps(), 0, 1)
    const writers = this.#some(
      this.#apps.filter(app => app !== roamer),
      2,
      3,
    )
    const deleted = new Set<string>()
    const burst = (writer: Client, topics: readonly string[], retainChance: number): Step => {
      const messages = topics.map(name => {
        const topic = `${this.#name}/${name}`
        const retain = this.#chance(retainChance)
        // A deletion has no payload to carry its label, so a round deletes each topic at most once.
        const isDeletion = retain && !deleted.has(topic) && this.#chance(0.15)
        if (isDeletion) deleted.add(topic)
        return this.#message(writer, topic, { retain, ...(isDeletion && { bytes: 0 }) })
      })
      return { client: writer.name, does: 'publish', messages }
    }
    const randomBursts = (): Step[] =>
      writers.map(writer =>
        burst(
          writer,
          this.#times(3, 12, () => this.#pick(TOPICS)),
          0.5,
        ),
      )
    const raced = this.#some(TOPICS, 3, TOPICS.length)
    const stages = [[], randomBursts(), randomBursts(), writers.map(writer => burst(writer, raced, 1)), []]

    if (roamer !== undefined) {
      const leaveStage = this.#between(0, 2)
      if (this.#chance(0.7)) stages[leaveStage]!.push(this.#leave(roamer))
      stages[this.#between(leaveStage + 1, 4)]!.push(this.#connect(roamer, false))
    }
    const lateFilter = this.#chance(0.5) ? `${this.#name}/${this.#pick(FILTERS)}` : undefined
    if (lateFilter !== undefined) {
      const subscription = { filter: lateFilter, qos: this.#pick([0, 1] as const) }
      stages[this.#between(1, 3)]!.push(this.#subscribe(this.#latecomer, subscription))
      const [previous] = this.#rounds.flatMap(round => round.lateFilter ?? []).slice(-1)
      if (previous !== undefined) stages[0]!.push(this.#unsubscribe(this.#latecomer, previous))
    }
    return {
      title: 'traffic',
      stages: this.#withSlowSubscribers(stages),
      ...(roamer && { absent: [roamer.name] }),
      ...(lateFilter !== undefined && { lateFilter }),
    }
  }

  /** Clients change their subscriptions while nobody publishes. */
  #subscriptionChanges(): Round {
    const restarts = this.#some(this.#apps, 0, 1)
    const stages: Step[][] = [
      restarts.map(app => this.#connect(app, true)),
      restarts.map(app => this.#subscribeToResponses(app)),
    ]
    for (let stage = 0; stage < 2; stage++)
      stages.push(
        this.#apps.map(app => {
          const filter = this.#pick(FILTERS)
          // The last stage only subscribes: an UNSUBSCRIBE may cut a running replay short.
          return stage === 0 && this.#chance(0.6)
            ? this.#unsubscribe(app, `${this.#name}/${filter}`)
            : this.#subscribeApp(app, filter)
        }),
      )
    return { title: 'subscription changes', stages }
  }

  /** Devices lose their connections, return, and report their status. */
  #wills(): Round {
    const stages = this.#times(1, 3, () => {
      const devices = this.#some(this.#devices, 1, this.#devices.length)
      const leaves = devices
        .filter(device => device.isPersistent || this.#chance(0.7))
        .map(device => this.#leave(device))
      const connects = devices.map(device => this.#connect(device, false))
      const reports = devices.map((device): Step => {
        const online = this.#message(device, device.will!.topic, {
          retain: true,
          qos: this.#pick([0, 0, 1, 2]),
        })
        return { client: device.name, does: 'publish', messages: this.#chance(0.8) ? [online] : [] }
      })
      return [leaves, connects, reports]
    })
    return { title: 'wills', stages: this.#withSlowSubscribers(stages.flat()) }
  }

  /** Clients send a request right after resuming their session, or right behind the SUBSCRIBE for the response. */
  #requests(): Round {
    const resuming = this.#persistentApps()
    const leaves = resuming.filter(() => this.#chance(0.7)).map(app => this.#leave(app))
    const requests = this.#apps.map((app): Step => {
      if (resuming.includes(app)) return { ...this.#connect(app, false), request: this.#request(app) }
      const filter = `${this.#responseTopic(app)}/${++this.#lastNumber}`
      return {
        ...this.#subscribe(app, { filter, qos: this.#pick(QOS) }),
        request: this.#request(app, filter),
      }
    })
    return { title: 'requests', stages: [leaves, ...requests.map(request => [request])] }
  }

  /** The handsets move to one node in quick succession, so that their routes are propagated in batches. Each sends a request at once. */
  #roaming(): Round {
    const leaves = this.#handsets.map(handset => this.#leave(handset))
    const returns = this.#handsets.map(handset => ({
      ...this.#connect(handset, false),
      node: SLOW_NODE,
      request: this.#request(handset),
    }))
    return { title: 'roaming', stages: [leaves, returns.slice(0, 2), returns.slice(2)] }
  }

  /** A client reads many retained messages, while live ones arrive for that subscription and for an established one. */
  #replay(): Round {
    const filter = this.#chance(0.3) ? 'archive/#' : 'archive/small/#'
    const liveTopic = 'archive/small/live'
    const previous = [...this.#reader.subscriptions.keys()].filter(old => old.startsWith('archive/'))
    const publisher = this.#pick(this.#apps)
    const messages = this.#times(30, 60, () =>
      this.#message(publisher, this.#pick([liveTopic, `${this.#name}-events`]), { bytes: 100 }),
    )
    const stages: Step[][] = [
      previous.map(old => this.#unsubscribe(this.#reader, old)),
      [{ ...this.#subscribe(this.#reader, { filter, qos: this.#pick([0, 0, 1]) }), busyTopic: liveTopic }],
      this.#chance(0.7) ? [{ client: READER, does: 'stop reading' }] : [],
      [{ client: publisher.name, does: 'publish', messages }],
      [{ client: READER, does: 'catch up' }],
    ]
    return { title: 'replay', stages }
  }

  #withSlowSubscribers(stages: readonly Step[][]): Step[][] {
    const slow = this.#some(this.#apps, 0, 3)
    return [
      slow.map(({ name }) => ({ client: name, does: 'stop acknowledging' })),
      ...stages,
      slow.map(({ name }) => ({ client: name, does: 'catch up' })),
    ]
  }

  #client(name: string, isPersistent: boolean): Client {
    const version = this.#pick([4, 5] as const)
    const receiveMaximum = version === 5 && this.#chance(0.6) && { receiveMaximum: this.#pick([1, 2, 10]) }
    return {
      name,
      version,
      isPersistent,
      ...receiveMaximum,
      node: this.#pick(FAST_NODES),
      subscriptions: new Map(),
    }
  }

  #persistentApps(): Client[] {
    return this.#apps.filter(({ isPersistent }) => isPersistent)
  }

  #connect(client: Client, isCleanStart: boolean): Step & { does: 'connect' } {
    const nodes = this.#apps.includes(client) || this.#devices.includes(client) ? NODES : FAST_NODES
    if (this.#chance(0.85)) client.node = this.#pick(nodes.filter(node => node !== client.node))
    // MQTT 3.1.1 cannot ask for a session that is both new and persistent.
    const isClean = !client.isPersistent || (isCleanStart && client.version === 5)
    if (isClean) client.subscriptions.clear()
    const triggers = client.will
    if (this.#devices.includes(client))
      client.will = this.#message(client, `${this.#name}/status/${client.name}`, {
        retain: this.#chance(0.85),
        bytes: 20,
        ...(client.version === 5 &&
          !isClean &&
          this.#chance(0.3) && { properties: { willDelayInterval: 3600 } }),
      })
    const { name, node, will } = client
    return {
      client: name,
      does: 'connect',
      node,
      isCleanStart: isClean,
      ...(will && { will }),
      ...(triggers && { triggers }),
    }
  }

  #leave(client: Client): Step {
    const { name, version, will } = client
    delete client.will
    const withWill = version === 5 ? 'DISCONNECT with will' : 'closing'
    const by = this.#pick(['closing', withWill, 'closing', 'DISCONNECT'] as const)
    const isPublished =
      will !== undefined && by !== 'DISCONNECT' && will.properties?.willDelayInterval === undefined
    return { client: name, does: 'leave', by, ...(isPublished && { triggers: will }) }
  }

  #responseTopic({ name }: Client): string {
    return `${this.#name}-responses/${name}`
  }

  #subscribeToResponses(client: Client): Step {
    return this.#subscribe(client, { filter: this.#responseTopic(client), qos: this.#pick(QOS) })
  }

  #subscribeApp(app: Client, name: string): Step {
    const filter = `${this.#name}/${name}`
    if (app.version === 4) {
      const other = [...app.subscriptions.values()].find(old => old.filter.startsWith(`${this.#name}/`))
      return this.#subscribe(app, { filter, qos: other?.qos ?? this.#pick(QOS) })
    }
    const qos = this.#pick(QOS)
    const { nl = this.#chance(0.2), rap = this.#chance(0.3) } = app.subscriptions.get(filter) ?? {}
    const identifier = FILTERS.indexOf(name) + 1
    return this.#subscribe(app, { filter, qos, identifier, nl, rap, rh: nl ? 2 : this.#pick([0, 0, 1, 2]) })
  }

  #subscribe(client: Client, subscription: Subscription): Step & { does: 'subscribe' } {
    client.subscriptions.set(subscription.filter, subscription)
    return { client: client.name, does: 'subscribe', subscription }
  }

  #unsubscribe(client: Client, filter: string): Step {
    client.subscriptions.delete(filter)
    return { client: client.name, does: 'unsubscribe', filter }
  }

  #request(client: Client, responseTopic = this.#responseTopic(client)): Request {
    const correlationData = Buffer.from(this.#random.bytes(4))
    return {
      message: this.#message(client, `${this.#name}-requests`, {
        qos: this.#pick([0, 0, 0, 1, 2]),
        properties: { responseTopic, correlationData },
      }),
      response: this.#message(this.#service, responseTopic, {
        qos: this.#pick([0, 0, 0, 1, 2]),
        properties: { correlationData },
      }),
    }
  }

  #message(publisher: Client, topic: string, given: Partial<Message>): Message {
    const number = ++this.#lastNumber
    const properties = {
      contentType: 'text/plain',
      payloadFormatIndicator: true,
      messageExpiryInterval: 3600,
      userProperties: { number: String(number), tag: ['b', 'a'] },
    }
    return {
      label: `${publisher.name}#${number}`,
      topic,
      qos: this.#pick(QOS),
      retain: false,
      ...(this.#chance(0.05) && { bytes: this.#pick([3000, 3000, 80_000]) }),
      ...(publisher.version === 5 && this.#chance(0.3) && { properties }),
      ...given,
    }
  }

  #chance(probability: number): boolean {
    return this.#random.fraction() < probability
  }

  #between(min: number, max: number): number {
    return min + (this.#random.uint32() % (max - min + 1))
  }

  #pick<const T>(choices: readonly T[]): T {
    return choices[this.#between(0, choices.length - 1)]!
  }

  #times<T>(min: number, max: number, create: (index: number) => T): T[] {
    return Array.from({ length: this.#between(min, max) }, (_, index) => create(index))
  }

  /** Returns between `min` and `max` different choices, in random order. */
  #some<T>(choices: readonly T[], min: number, max: number): T[] {
    const rest = [...choices]
    return this.#times(min, max, () => rest.splice(this.#between(0, rest.length - 1), 1)[0]!)
  }
}
