import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import type { Packet } from 'mqtt-packet'
import { polling } from '../support/polling.ts'
import { nodeLossCluster } from './node-loss-cluster.ts'
import { PacketSocket } from './packet-socket.ts'

const MESSAGES = Number(process.env['MESSAGES'] ?? 1_000_000)
const PAYLOAD_BYTES = 100
/** Holds about 200,000 messages. */
const HEAP_MIB = 192
const PUBLISH_WINDOW = 500
const NODES = ['a', 'b', 'c']

const { until } = polling({ timeoutMs: 1_800_000, intervalMs: 20 })

for (const filter of ['up', '$share/workers/up'])
  describe(`a backlog of ${MESSAGES} messages for ${filter} on three nodes with ${HEAP_MIB} MiB of heap @soak`, function () {
    this.timeout(0)
    const { brokers, boot, loseNode } = nodeLossCluster()
    const sockets: PacketSocket[] = []
    afterEach(() => sockets.splice(0).forEach(socket => socket.drop()))

    /** Connects with a persistent session, and retries while the node refuses. */
    async function open(
      node: string,
      clientId: string,
      onPacket: (packet: Packet, socket: PacketSocket) => void,
    ): Promise<PacketSocket> {
      for (; ; await pause(200)) {
        assert(brokers.get(node)!.isRunning, brokers.get(node)!.output)
        const { promise: accepted, resolve } = Promise.withResolvers<boolean>()
        const receive = (packet: Packet): void =>
          packet.cmd === 'connack' ? resolve(packet.reasonCode === 0) : onPacket(packet, socket)
        const socket: PacketSocket = new PacketSocket(brokers.get(node)!.mqttPort, 5, receive, () =>
          resolve(false),
        )
        sockets.push(socket)
        const properties = { sessionExpiryInterval: 86_400, receiveMaximum: 1000 }
        socket.send({ cmd: 'connect', protocolVersion: 5, clientId, clean: false, keepalive: 0, properties })
        if (await accepted) return socket
      }
    }

    async function fill(node: string): Promise<void> {
      let acknowledged = 0
      let sent = 0
      const sendMore = (socket: PacketSocket): void => {
        const packets: Packet[] = []
        for (; sent < Math.min(MESSAGES, acknowledged + PUBLISH_WINDOW); sent++) {
          const message = {
            topic: 'up',
            payload: `${sent}`.padStart(PAYLOAD_BYTES),
            messageId: (sent % 65_535) + 1,
          }
          packets.push({ cmd: 'publish', qos: 1, dup: false, retain: false, ...message })
        }
        socket.send(...packets)
      }
      const publisher = await open(node, 'devices', (packet, socket) => {
        assert(packet.cmd === 'puback' && packet.reasonCode === 0)
        if (++acknowledged % (PUBLISH_WINDOW / 2) === 0) sendMore(socket)
      })
      sendMore(publisher)
      await until(() => acknowledged === MESSAGES)
    }

    /** Returns a function that returns the longest ping since its last call. */
    async function watchPings(): Promise<() => number> {
      let longestMs = 0
      for (const node of NODES) {
        let sentAtMs = 0
        const ping = (socket: PacketSocket): void => {
          sentAtMs = performance.now()
          socket.send({ cmd: 'pingreq' })
        }
        const bystander = await open(node, `bystander-${node}`, (packet, socket) => {
          if (packet.cmd !== 'pingresp') return
          longestMs = Math.max(longestMs, performance.now() - sentAtMs)
          setTimeout(() => ping(socket), 20)
        })
        ping(bystander)
      }
      return () => {
        const result = Math.round(longestMs)
        longestMs = 0
        return result
      }
    }

    it('survives a return, a chain of migrations, a drain and a failover in order', async () => {
      for (const node of NODES)
        await boot(node, { heapMib: HEAP_MIB, leaseTtlMs: 10_000, queues: { sessionBytesMax: '100GiB' } })
      let isSubscribed = false
      const subscriber = await open('a', 'backend', () => (isSubscribed = true))
      subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos: 1 }] })
      await until(() => isSubscribed)
      subscriber.drop()
      const longestPingMs = await watchPings()
      const step = async (title: string, action: () => Promise<unknown>): Promise<void> => {
        const startMs = performance.now()
        await action()
        const seconds = ((performance.now() - startMs) / 1000).toFixed(1)
        console.log(`      ${title}: ${seconds} s, longest ping ${longestPingMs()} ms`)
      }

      let next = 0
      const consume = async (node: string, upTo: number): Promise<void> => {
        let acknowledgements: Packet[] = []
        const consumer = await open(node, 'backend', (packet, socket) => {
          if (packet.cmd !== 'publish' || next >= upTo) return
          const number = Number(packet.payload.toString())
          assert(number <= next, `message ${number} has overtaken message ${next}`)
          if (number === next) next++
          if (acknowledgements.push({ cmd: 'puback', messageId: packet.messageId! }) > 1) return
          setImmediate(() => {
            socket.send(...acknowledgements)
            acknowledgements = []
          })
        })
        await until(() => next >= upTo || consumer.isClosed)
        assert.equal(next, upTo, brokers.get(node)!.output)
      }
      const queuedOn = (node: string): Promise<number> =>
        brokers.get(node)!.metric('grapevine_mqtt_queued_messages')

      await step('publishing', () => fill('a'))
      await step('a to b', () => consume('b', 1000))
      await step('a fifth arrives', () => until(async () => (await queuedOn('b')) > MESSAGES / 5))
      await step('back to a', () => consume('a', 2000))
      await step('on to b', () => consume('b', 3000))
      await step('on to c', () => consume('c', 4000))
      await step('the rest arrives', () =>
        until(async () => (await queuedOn('a')) + (await queuedOn('b')) === 0),
      )
      await step('drain of c', async () => assert.equal(await brokers.get('c')!.stop(), 0))
      const [owner, survivor] = (await queuedOn('a')) > 0 ? ['a', 'b'] : ['b', 'a']
      assert((await queuedOn(owner)) >= MESSAGES - next)
      await step('replication', () =>
        until(async () => (await brokers.get(owner)!.metric('grapevine_replica_in_sync')) === 1),
      )
      await loseNode(owner)
      await step('failover', () => consume(survivor, 5000))
      await step('delivery', () => consume(survivor, MESSAGES))
    })
  })
