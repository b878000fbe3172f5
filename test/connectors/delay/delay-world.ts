import assert from 'node:assert/strict'
import { generate, parser, type IConnectPacket, type IPublishPacket, type Packet } from 'mqtt-packet'
import type { ConnectorStatus } from '../../../core/ports/connectors.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { PASSWORD } from '../../../sim/world/sim-users.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'

export const delayConnector = (keys: object = {}) =>
  connectorSchema.parse({ name: 'later', type: 'delay', ...keys })

/** A client that exchanges packets with one simulated node. It acknowledges what it receives unless it is paused, and never reconnects. */
class PacketClient {
  readonly messages: (IPublishPacket & { readonly atMs: number })[] = []
  /** The reason codes of its PUBACK, PUBREC and SUBACK packets. */
  readonly codes: number[] = []
  connackCode: number | undefined
  isClosed = false
  readonly send: (packet: Packet) => void
  readonly drop: () => void
  #packetId = 0
  #withheld: Packet[] | undefined

  constructor(world: ClusterWorld, node: SimNode, connect: Partial<IConnectPacket>) {
    const { protocolVersion = 5, clientId = `c${world.clock.now()}`, username } = connect
    const packets = parser({ protocolVersion }).on('packet', packet => {
      const { cmd, messageId = 0 } = packet
      if (cmd === 'puback' || cmd === 'pubrec') this.codes.push(packet.reasonCode ?? 0)
      if (cmd === 'connack') this.connackCode = packet.reasonCode ?? packet.returnCode
      if (cmd === 'suback') this.codes.push(packet.granted[0] as number)
      if (cmd !== 'publish') return
      this.messages.push({ ...packet, atMs: world.clock.wallNow() })
      const response = { cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId } as const
      if (packet.qos === 0) return
      if (this.#withheld === undefined) this.send(response)
      else this.#withheld.push(response)
    })
    const socket = node.dial({
      onData: chunk => packets.parse(Buffer.from(chunk)),
      onClose: () => (this.isClosed = true),
    })
    assert.ok(socket, `${node.nodeId} is down`)
    this.send = packet => socket.send(generate(packet, { protocolVersion }))
    this.drop = () => socket.end()
    const password = username === undefined ? {} : { password: Buffer.from(PASSWORD) }
    this.send({ cmd: 'connect', protocolVersion, clientId, keepalive: 0, ...password, ...connect })
  }

  publish(topic: string, payload = 'x', more: Partial<IPublishPacket> = {}): void {
    const messageId = ++this.#packetId
    this.send({ cmd: 'publish', topic, payload, qos: 1, dup: false, retain: false, messageId, ...more })
  }

  pause(): void {
    this.#withheld = []
  }

  resume(): void {
    for (const response of this.#withheld ?? []) this.send(response)
    this.#withheld = undefined
  }

  get topics(): string[] {
    return this.messages.map(({ topic }) => topic)
  }

  get payloads(): string[] {
    return this.messages.map(({ payload }) => String(payload))
  }
}

/** A simulated cluster with the delay connector `later`. */
export class DelayWorld {
  readonly world: ClusterWorld

  constructor(world: ClusterWorld) {
    this.world = world
  }

  static async start(keys: object = {}, options: Partial<WorldOptions> = {}): Promise<DelayWorld> {
    const delay = new DelayWorld(await ClusterWorld.start(options.replicationFactor ?? 1, options))
    assert.equal(await delay.apply(keys), 'created')
    return delay
  }

  pass(seconds: number): Promise<void> {
    return this.world.clock.advance(seconds * 1000)
  }

  async run<Result>(
    task: (broker: BrokerNode) => Promise<Result>,
    node = this.world.node('node-0'),
  ): Promise<Result> {
    const [result] = await Promise.all([task(node.broker as BrokerNode), this.pass(1.5)])
    return result
  }

  apply(keys: object): Promise<unknown> {
    return this.run(({ features }) => features.connectors.apply(delayConnector(keys)))
  }

  get status(): ConnectorStatus {
    const [status] = this.world.nodes.flatMap(({ broker }) => broker?.features.connectors.here() ?? [])
    return status ?? assert.fail('no node runs the connector')
  }

  get owner(): SimNode {
    return this.world.node(this.status.queue.nodeId)
  }

  get others(): [SimNode, SimNode] {
    return this.world.nodes.filter(node => node !== this.owner) as [SimNode, SimNode]
  }

  async connect(node: SimNode, connect: Partial<IConnectPacket> = {}): Promise<PacketClient> {
    const client = new PacketClient(this.world, node, connect)
    await this.pass(0.2)
    return client
  }

  async subscribe(node: SimNode, filter = '#', connect: Partial<IConnectPacket> = {}): Promise<PacketClient> {
    const client = await this.connect(node, connect)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos: 2 }] })
    await this.pass(0.3)
    return client
  }

  logged(text: string): string[] {
    return this.world.trace.lines.filter(line => line.includes(text))
  }
}
