/** Simulated clusters on one virtual clock, joined by a network with a round trip of 100 ms. */
import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { microtaskDrainer } from '../../../sim/world/ambient.ts'
import { NetworkConditions } from '../../../sim/world/network-conditions.ts'
import { Pipe } from '../../../sim/world/pipe.ts'
import { ClusterClock } from '../../../core/cluster-clock.ts'
import { ProcessClock } from '../../../sim/world/process-clock.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { World } from '../../../sim/world/world.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import { bridgeType, linkType } from '../../../src/connectors/types/mqtt-types.ts'
import type { BridgeDefinition, Dial, LinkDefinition } from '../../../core/ports/bridges.ts'
import type { ByteStream, ByteStreamListener } from '../../../core/ports/byte-stream.ts'
import type { ConnectorStatus, ConnectorType, DriverContext } from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { Bridge } from '../../../src/connectors/bridges/bridge.ts'
import { LinkSender } from '../../../src/connectors/bridges/link-sender.ts'
import { RemoteClient, type RemoteOptions } from '../../../src/connectors/bridges/remote-client.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { NO_CONNECTORS } from '../../../src/connectors/broker-connectors.ts'

const LAN = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }

export class Regions {
  readonly clock = new VirtualClock(microtaskDrainer())
  readonly all: Region[] = []
  /** Everything that connectors have written to the network, as Latin-1. */
  traffic = ''
  /** Called after a connector has read from the network. */
  onRead: (chunk: Uint8Array) => void = () => undefined
  readonly #network = new NetworkConditions({ ...LAN, baseMs: 50 }, new SeededRandom(1), () =>
    this.clock.now(),
  )

  /** Names of the clusters that refuse connections. */
  readonly #closed = new Set<string>()
  readonly #connections: { readonly to: string; reset(): void }[] = []

  /** Starts a cluster. Its nodes have the URLs `mqtt://NAME.node-N`. */
  async add(
    name: string,
    nodes = 1,
    replicationFactor = 1,
    workers = 1,
    hasDedicatedWorkers = false,
  ): Promise<Region> {
    const dialOf =
      ({ clock }: DriverContext): Dial =>
      url => {
        assert.ok(clock instanceof ClusterClock && clock.system instanceof ProcessClock)
        return this.#dial(name, clock.system, url)
      }
    const types = new Map<string, ConnectorType>([
      [
        'mqtt',
        {
          ...bridgeType,
          createDriver: (bridge, context) =>
            Promise.resolve(new Bridge(bridge as BridgeDefinition, context, dialOf(context))),
        },
      ],
      [
        'link',
        {
          ...linkType,
          createDriver: (link, context) =>
            Promise.resolve(new LinkSender(link as LinkDefinition, context, dialOf(context))),
        },
      ],
    ])
    const world = new World({
      seed: this.all.length + 1,
      nodes,
      replicationFactor,
      workers,
      hasDedicatedWorkers,
      latency: LAN,
      isDetailed: false,
      clock: this.clock,
      cluster: name,
      gossip: { lost: 0, doubled: 0, delayMs: 1 },
    })
    world.connectors = { ...NO_CONNECTORS, types }
    const region = new Region(this, name, world)
    this.all.push(region)
    for (const node of world.nodes) node.boot()
    await this.until(() => world.nodes.every(node => node.isReady))
    return region
  }

  /** Links every cluster to every other for `fleet/#`, and waits for the links to connect and exchange interest. */
  async link(options: object = {}): Promise<void> {
    for (const region of this.all)
      for (const { name, urls } of this.all.filter(other => other !== region))
        await region.apply({
          name,
          type: 'link',
          urls,
          filters: ['fleet/#'],
          username: region.name,
          acceptUser: name,
          ...options,
        })
    await this.pass(2)
    await this.until(() =>
      this.all.every(region => region.statuses.every(({ state }) => state === 'connected')),
    )
    await this.pass(2)
  }

  /** Holds all packets between `one` and `others`, without closing their connections, until the returned function is called. */
  partition(one: Region, ...others: Region[]): () => void {
    const directions = others.flatMap(({ name }) => [[one.name, name] as const, [name, one.name] as const])
    for (const direction of directions) this.#network.block(...direction)
    return () => directions.forEach(direction => this.#network.unblock(...direction))
  }

  /** Resets the connections to a cluster, losing the packets in transit, and refuses new ones until the returned function is called. */
  cut({ name }: Region): () => void {
    this.#closed.add(name)
    for (const connection of this.#connections) if (connection.to === name) connection.reset()
    return () => this.#closed.delete(name)
  }

  async pass(seconds: number): Promise<void> {
    await this.clock.advance(seconds * 1000)
    assert.deepEqual(
      this.all.flatMap(({ world }) => world.uncaughtErrors),
      [],
    )
  }

  async until(isDone: () => boolean, secondsMax = 120): Promise<void> {
    for (let waited = 0; !isDone(); waited += 0.1) {
      if (waited > secondsMax) {
        const errors = this.all.flatMap(({ statuses }) => statuses.map(({ lastError }) => lastError?.text))
        assert.fail(`timed out: ${String(isDone)}; last errors: ${errors.join('; ')}`)
      }
      await this.pass(0.1)
    }
  }

  async settled<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): boolean => (isSettled = true)
    promise.then(settle, settle)
    await this.until(() => isSettled)
    return await promise
  }

  async #dial(from: string, process: ProcessClock, url: string): Promise<ByteStream> {
    const [to = '', ...nodeId] = new URL(url).hostname.split('.')
    const node = this.all.find(({ name }) => name === to)?.world.node(nodeId.join('.'))
    if (node === undefined || this.#network.isBlocked(from, to) || this.#closed.has(to))
      throw new Error('EHOSTUNREACH')
    const [up, down] = [
      new Pipe(this.clock, this.#network, from, to),
      new Pipe(this.clock, this.#network, to, from),
    ]
    const stream = streamTo(
      node,
      (send, chunk) => {
        this.traffic += Buffer.from(chunk).toString('latin1')
        up.push(chunk.length, send)
      },
      (receive, chunk) =>
        down.push(chunk.length, () =>
          process.deliver(() => {
            receive()
            this.onRead(chunk)
          }),
        ),
    )
    const reset = (): void => {
      up.close()
      down.close()
      process.deliver(stream.reset())
    }
    this.#connections.push({ to, reset })
    return await Promise.resolve(stream)
  }
}

export class Region {
  readonly name: string
  readonly world: World
  readonly #regions: Regions
  #clientCount = 0

  constructor(regions: Regions, name: string, world: World) {
    this.#regions = regions
    this.name = name
    this.world = world
  }

  get urls(): string[] {
    return this.world.nodes.map(({ nodeId }) => `mqtt://${this.name}.${nodeId}`)
  }

  get brokers(): BrokerNode[] {
    return this.world.nodes.flatMap(({ broker }) => broker ?? [])
  }

  get statuses(): ConnectorStatus[] {
    return this.brokers.flatMap(broker => broker.features.connectors.here())
  }

  /** `owner` is the first node that runs a connector; `other` is a different node. */
  get roles(): { owner: SimNode; other: SimNode } {
    const { nodes } = this.world
    const owner = nodes.find(({ broker }) => (broker?.features.connectors.here().length ?? 0) > 0) as SimNode
    return { owner, other: nodes.find(node => node !== owner) as SimNode }
  }

  async apply(definition: object): Promise<void> {
    const { connectors } = (this.brokers[0] as BrokerNode).features
    assert.equal(
      typeof (await this.#regions.settled(connectors.apply(connectorSchema.parse(definition)))),
      'string',
    )
    await this.#regions.until(() => this.statuses.length > 0)
  }

  /** Returns the retained messages below `fleet/` on each running node, as `topic=payload`, or `topic is not cached` if not in memory. */
  retained(): string[][] {
    return this.brokers.map(({ mqtt: { retained } }) =>
      retained
        .match('fleet/#')
        .map(({ topic }) => {
          let text = `${topic} is not cached`
          retained.complete(topic, whole => (text = whole === undefined ? text : textOf(whole)))
          return text
        })
        .sort(),
    )
  }

  async client(filter?: string, node?: SimNode, options: Partial<RemoteOptions> = {}): Promise<Client> {
    const direct = (pass: () => void): void => pass()
    const stream = streamTo(node ?? (this.world.nodes.find(one => one.isReady) as SimNode), direct, direct)
    const client = new Client(stream, this.#regions.clock, {
      clientId: `client-${this.#clientCount++}`,
      ...options,
    })
    await this.#regions.settled(client.mqtt.connected)
    if (filter !== undefined)
      await this.#regions.settled(client.mqtt.subscribe([{ topic: filter, qos: 1, rap: true }]))
    return client
  }
}

export class Client {
  readonly mqtt: RemoteClient
  readonly messages: Publication[] = []
  /** Own messages that the broker has acknowledged (at QoS 0: that were sent), as `topic=payload`. */
  readonly acknowledged: string[] = []

  constructor(
    stream: ByteStream,
    clock: VirtualClock,
    options: Partial<RemoteOptions> & { clientId: string },
  ) {
    const defaults = { sessionExpirySeconds: 0, keepAliveSeconds: 600, inflightMax: 1024, timeoutMs: 600_000 }
    this.mqtt = new RemoteClient(
      stream,
      clock,
      { version: 5, ...defaults, ...options },
      {
        onMessage: (message, acknowledge) => {
          this.messages.push(message)
          acknowledge()
        },
        onLost: () => undefined,
      },
    )
  }

  /** The received messages, each as `topic=payload`. */
  get received(): string[] {
    return this.messages.map(textOf)
  }

  publish(topic: string, payload: string | number, more: Partial<Publication> = {}): void {
    const message: Publication = {
      topic,
      payload: Buffer.from(String(payload)),
      qos: 1,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: '',
      ...more,
    }
    this.mqtt.publish({
      ...message,
      settle: result => result === 0 && this.acknowledged.push(textOf(message)),
    })
  }
}

/** Asserts that every sent message was received, and that the first deliveries on each topic kept their order. */
export function assertDeliveredInOrder(sent: readonly string[], received: readonly string[]): void {
  const wanted = new Set(sent)
  const byTopic = (texts: Iterable<string>) => Map.groupBy(texts, text => text.split('=')[0])
  assert.deepEqual(byTopic(new Set(received.filter(text => wanted.has(text)))), byTopic(sent))
}

function textOf({ topic, payload }: Publication): string {
  return `${topic}=${Buffer.from(payload).toString()}`
}

/** Simulates one network direction: calls `pass` when the chunk arrives. An empty chunk marks the connection's end. */
type Hop = (pass: () => void, chunk: Uint8Array) => void

function streamTo(node: SimNode, up: Hop, down: Hop): ByteStream & { reset(): () => void } {
  let listener: ByteStreamListener | undefined
  const socket = node.dial({
    onData: chunk => down(() => listener?.onData(chunk), chunk),
    onClose: () => down(() => listener?.onClose(undefined), new Uint8Array(0)),
  })
  if (socket === undefined) throw new Error('ECONNREFUSED')
  const end = (): void => up(() => socket.end(), new Uint8Array(0))
  return {
    remote: 'sim:0',
    pendingBytes: 0,
    end,
    destroy: end,
    pause: () => socket.setStalled(true),
    resume: () => socket.setStalled(false),
    listen: given => (listener = given),
    /** Closes the broker's end, and returns a function that closes the other. */
    reset() {
      socket.end()
      return () => listener?.onClose('ECONNRESET')
    },
    write(bytes) {
      const chunk = Buffer.from(bytes)
      up(() => socket.send(chunk), chunk)
      return true
    },
  }
}
