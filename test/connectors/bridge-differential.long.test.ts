/**
 * Runs generated bridge sections on Mosquitto, and their conversion on Grapevine. Each has its own remote Mosquittos, and gets the same
 * messages and outages. Every broker must deliver the same set of messages as its counterpart, and retain the same topics.
 *
 * Duplicates are not compared. A retained value may be newer with Grapevine, because Mosquitto's bridge swaps the old and the new value
 * of a two-way topic that changes during an outage. `SEEDS=N` sets the number of configurations.
 */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type MqttClient } from 'mqtt'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { configSchema } from '../../src/config/schema.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { convertText } from '../config/mosquitto/conversion.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { TcpRelay } from './tcp-relay.ts'
import { polling } from '../support/polling.ts'

const FAMILIES = ['a', 'b', 'c', '$d']
const OUTAGES = ['network', 'site', 'remote', 'network'] as const
const MESSAGES_PER_ROUND = 120
const NO_DELAY = 'set_tcp_nodelay true'

interface Section {
  readonly name: string
  readonly lines: readonly string[]
  /** The topics that the workload publishes on the site and on the remote broker. */
  readonly localTopics: readonly string[]
  readonly remoteTopics: readonly string[]
}

interface Message {
  /** 0 is the site; the remote brokers follow. */
  readonly broker: number
  readonly topic: string
  readonly payload: string
  readonly qos: 0 | 1 | 2
  readonly retain: boolean
}

class Generator {
  readonly #random: SeededRandom
  #count = 0

  constructor(seed: number) {
    this.#random = new SeededRandom(seed)
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.#random.uint32() % choices.length] as T
  }

  section(name: string): Section {
    const lines = [
      `remote_clientid ${name}`,
      'restart_timeout 1 2',
      this.pick(['bridge_protocol_version mqttv50', '', '', 'try_private false']),
      this.pick(['', '', 'cleansession true', 'local_cleansession true']),
      this.pick([
        '',
        'notifications false',
        'notifications_local_only true',
        `notification_topic state/${name}`,
      ]),
    ]
    // Mosquitto 2.0 gives its MQTT 5 bridge a session that ends with the connection. The conversion reports that difference.
    if (lines.includes('bridge_protocol_version mqttv50')) lines.push('cleansession true')
    const [localTopics, remoteTopics]: [string[], string[]] = [[], []]
    for (const family of FAMILIES) {
      const options = `${this.pick(['in', 'out', 'both'])} ${this.pick([0, 1, 1, 2])}`
      const [local, remote] = [this.pick(['', '', 'site/']), this.pick(['', `${name}/`])]
      lines.push(
        `topic ${family}/${this.pick(['#', '+/+', 'x/#'])} ${options} ${local || '""'} ${remote || '""'}`,
      )
      // A narrower line with a prefix takes precedence over an earlier line without one.
      if (local + remote === '' && !options.startsWith('both') && this.pick([true, false]))
        lines.push(
          `topic ${family}/x/+ ${options} ${options.startsWith('in') ? 'moved/ ""' : '"" moved/'} # narrower`,
        )
      for (const rest of ['x', 'y', 'x/deep']) {
        localTopics.push(`${local}${family}/${rest}/site`)
        remoteTopics.push(`${remote}${family}/${rest}/${name}`)
      }
    }
    return { name, lines: [...lines, `topic sync/${name}/# both 1`], localTopics, remoteTopics }
  }

  round(sections: readonly Section[]): Message[] {
    const topics = [sections.flatMap(one => one.localTopics), ...sections.map(one => one.remoteTopics)]
    return Array.from({ length: MESSAGES_PER_ROUND }, () => {
      const broker = this.pick([...topics.keys()])
      const topic = this.pick(topics[broker] ?? [])
      return {
        broker,
        topic,
        payload: String(++this.#count),
        qos: this.pick([0, 1, 2] as const),
        retain: this.pick([true, false, false]),
      }
    })
  }
}

interface Server {
  readonly port: number
  stop(): Promise<void>
  restart(): Promise<void>
  close(): Promise<void>
}

async function startGrapevine(lines: readonly string[]): Promise<Server> {
  const dataDir = await mkdtemp(join(tmpdir(), 'grapevine-differential-'))
  const [port = 0] = await freePorts(1)
  const { values, notes } = await convertText(lines.join('\n'))
  assert.doesNotMatch(notes.join('\n'), /left out/)
  const config = configSchema.parse({
    node: { id: 'site', dataDir },
    auth: { anonymous: true },
    connectors: values.get('connectors'),
    mqtt: { host: '127.0.0.1', port },
    mesh: { host: '127.0.0.1', port: 0 },
    admin: { port: 0 },
  })
  const start = async () => {
    const started = await createNode(config, { logger: silentLogger })
    await started.whenReady()
    return started
  }
  let node = await start()
  return {
    port,
    stop: () => node.stop(),
    restart: async () => void (node = await start()),
    close: () => node.stop().then(() => rm(dataDir, { recursive: true })),
  }
}

/** A broker with a client that publishes, and records every message. */
class Observed<S extends Server = Server> {
  readonly server: S
  readonly received = new Set<string>()
  client!: MqttClient

  constructor(server: S) {
    this.server = server
  }

  async connect(): Promise<void> {
    this.client = await this.#subscriber((topic, payload) => this.received.add(`${topic}=${payload}`))
  }

  async retained(): Promise<Map<string, string>> {
    const values = new Map<string, string>()
    const end = Promise.withResolvers<void>()
    const client = await this.#subscriber((topic, payload, isRetained) => {
      if (isRetained) values.set(topic, payload)
      else if (topic === 'sync/end') end.resolve()
    })
    await client.publishAsync('sync/end', '')
    await end.promise
    await client.endAsync()
    return values
  }

  async #subscriber(
    onMessage: (topic: string, payload: string, isRetained: boolean) => void,
  ): Promise<MqttClient> {
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${this.server.port}`, { reconnectPeriod: 0 })
    ;(client.stream as Socket).setNoDelay()
    client.on('message', (topic, payload, { retain }) => onMessage(topic, String(payload), retain))
    await client.subscribeAsync(['#', '$d/#', '$SYS/broker/connection/#'], { qos: 0 })
    return client
  }
}

/** A site and its remote brokers. */
class Deployment {
  readonly brokers: Observed[] = []
  readonly #remotes: { name: string; remote: Observed<Mosquitto>; relay: TcpRelay }[] = []
  #pings = 0

  async start(sections: readonly Section[], startSite: (lines: string[]) => Promise<Server>): Promise<void> {
    const conf: string[] = []
    for (const { name, lines } of sections) {
      const remote = new Observed(await Mosquitto.start([NO_DELAY]))
      const relay = await TcpRelay.to(remote.server.port)
      this.#remotes.push({ name, remote, relay })
      this.brokers.push(remote)
      relay.cut()
      conf.push(`connection ${name}`, `address 127.0.0.1:${relay.port} # comment`, ...lines)
    }
    this.brokers.unshift(new Observed(await startSite(conf)))
    for (const broker of this.brokers) await broker.connect()
  }

  /** Interrupts the first bridge, or all of them if the site restarts. */
  async interrupt(outage: (typeof OUTAGES)[number]): Promise<void> {
    const cut = this.#remotes.slice(0, outage === 'site' ? undefined : 1)
    for (const { relay } of cut) relay.cut()
    if (outage !== 'network') {
      const broker = this.brokers[outage === 'site' ? 0 : 1] as Observed
      await broker.client.endAsync(true)
      await (outage === 'site' ? broker.server.stop() : cut[0]?.remote.server.kill())
      await broker.server.restart()
      await broker.connect()
    }
    const counts = cut.map(({ relay }) => relay.refusedCount)
    await eventually(() => assert.ok(cut.every(({ relay }, i) => relay.refusedCount > (counts[i] ?? 0))))
    if (outage === 'site') await this.#sync(1)
  }

  async publish(messages: readonly Message[]): Promise<void> {
    for (const { broker, topic, payload, qos, retain } of messages)
      await this.brokers[broker]?.client.publishAsync(topic, payload, { qos, retain })
    for (const { client } of this.brokers) await client.publishAsync('sync/published', '', { qos: 1 })
  }

  /** Connects the bridges, and waits until earlier messages have crossed them twice, as relayed messages must. */
  async settle(): Promise<void> {
    for (let pass = 0; pass < 2; pass++) await this.#sync(0)
  }

  async close(): Promise<void> {
    for (const { client, server } of this.brokers) {
      await client?.endAsync(true)
      await server.close()
    }
    for (const { relay } of this.#remotes) await relay.close()
  }

  async #sync(firstBridge: number): Promise<void> {
    const site = this.brokers[0] as Observed
    for (const { relay } of this.#remotes.slice(firstBridge)) relay.heal()
    for (const { name, remote } of this.#remotes.slice(firstBridge))
      for (const [from, to] of [
        [remote, site],
        [site, remote],
      ] as const) {
        const topic = `sync/${name}/${++this.#pings}`
        await eventually(async () => {
          await from.client.publishAsync(topic, '', { qos: 1 })
          assert.ok(to.received.has(`${topic}=`), `${topic} has not crossed`)
        })
      }
  }
}

async function assertAlike(ours: Deployment, reference: Deployment): Promise<void> {
  for (const [index, broker] of ours.brokers.entries()) {
    const other = reference.brokers[index] as Observed
    const only = (a: Observed, b: Observed): string[] =>
      [...a.received].filter(text => !b.received.has(text) && !text.startsWith('sync/'))
    const difference = { broker: index, extra: only(broker, other), missing: only(other, broker) }
    assert.deepEqual(difference, { broker: index, extra: [], missing: [] })
    const [values, expected] = [await broker.retained(), await other.retained()]
    for (const [topic, value] of values)
      if (!topic.includes('state') && Number(value) > Number(expected.get(topic))) expected.set(topic, value)
    assert.deepEqual({ broker: index, values }, { broker: index, values: expected })
  }
}

const { eventually } = polling({ timeoutMs: 30_000, intervalMs: 100 })

describe('a converted bridge, compared with the bridge of Mosquitto', function () {
  this.timeout(300_000)

  for (let seed = 1; seed <= Number(process.env['SEEDS'] ?? 8); seed++)
    it(`relays the same messages through outages (seed ${seed})`, async () => {
      const generator = new Generator(seed)
      const sections = generator.pick([['east'], ['east', 'west']]).map(name => generator.section(name))
      const [ours, reference] = [new Deployment(), new Deployment()]
      const onBoth = (step: (one: Deployment) => Promise<void>) => Promise.all([ours, reference].map(step))
      let stage = 'the start'
      const publishRound = async (): Promise<void> => {
        const messages = generator.round(sections)
        await onBoth(async one => {
          await one.publish(messages)
          await one.settle()
        })
        await eventually(() => assertAlike(ours, reference))
      }
      try {
        await ours.start(sections, startGrapevine)
        await reference.start(sections, lines => Mosquitto.start([NO_DELAY, ...lines]))
        await onBoth(one => one.settle())
        await publishRound()
        for (const outage of OUTAGES) {
          stage = `an outage of the ${outage}`
          await onBoth(one => one.interrupt(outage))
          await publishRound()
          stage += ' and further messages'
          await publishRound()
        }
      } catch (error) {
        const conf = sections.map(({ name, lines }) => [`connection ${name}`, ...lines].join('\n')).join('\n')
        throw new Error(`after ${stage}: ${(error as Error).message}\n${conf}`, { cause: error })
      } finally {
        await onBoth(one => one.close())
      }
    })
})
