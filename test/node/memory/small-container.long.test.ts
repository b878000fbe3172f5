import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect as connectTls } from 'node:tls'
import { generate, type Packet } from 'mqtt-packet'
import { stringify } from 'yaml'
import { WORKER_BYTES } from '../../../src/config/worker-count.ts'
import { loadAddon } from '../../../src/listeners/native/addon.ts'
import { Authority } from '../../support/authority.ts'
import { BrokerProcess } from '../../support/broker-process.ts'
import { MemoryCgroup } from '../../support/memory-cgroup.ts'
import { until } from '../../support/polling.ts'
import { RawClient } from '../../support/raw-client.ts'
import { u32 } from '../../support/raw-packet.ts'

const TRANSPORTS = ['tcp', 'node', 'native', 'ws'] as const
type Transport = (typeof TRANSPORTS)[number]

interface Viewers {
  readonly qos: 0 | 1
  readonly clean: boolean
  readonly count: number
  readonly frameCount: number
  readonly keepsReading?: boolean
}

const FRAME = Buffer.alloc(64_000)
const UPGRADE =
  'GET /mqtt HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n' +
  'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n'

/** Returns an MQTT 3.1.1 packet, for WebSocket in a binary frame whose mask is zero. */
function encode(transport: Transport, packet: Packet): Buffer {
  const bytes = generate(packet)
  if (transport !== 'ws') return bytes
  return Buffer.concat([Buffer.of(0x82, 0xff), u32(0), u32(bytes.length), u32(0), bytes])
}

for (const workers of [1, 2])
  describe(`a node with ${workers} × the smallest memory of a worker`, function () {
    this.timeout(180_000)
    const hasAddon = typeof loadAddon() !== 'string'
    const sockets: Socket[] = []
    let directory: string
    let group: MemoryCgroup | undefined
    let broker: BrokerProcess
    let ports: number[]
    let bystander: RawClient

    before(async function () {
      group = MemoryCgroup.create((workers * WORKER_BYTES) / 2 ** 20)
      if (group === undefined) return this.skip()
      directory = await mkdtemp(join(tmpdir(), 'grapevine-container-'))
      const { certFile, keyFile } = new Authority(directory, 'ca').issue('/CN=localhost')
      const local = { host: '127.0.0.1', port: 0 }
      const listeners = [
        { name: 'node', ...local, tls: { certFile, keyFile, engine: 'node' } },
        { name: 'native', ...local, tls: { certFile, keyFile, engine: hasAddon ? 'native' : 'node' } },
        { name: 'ws', ...local, ws: { path: '/mqtt' } },
      ]
      const config = {
        node: { id: 'small', dataDir: join(directory, 'data'), workers },
        mqtt: { ...local, listeners },
        mesh: local,
        admin: local,
        auth: { anonymous: true },
        log: { format: 'json' },
      }
      const file = join(directory, 'grapevine.yaml')
      await writeFile(file, stringify(config, { aliasDuplicateObjects: false }))
      broker = BrokerProcess.withConfig(file, { wrapper: group.wrapper })
      await broker.untilReady()
      ports =
        workers > 1 ? [broker.mqttPort] : (await broker.listenerUrls()).map(url => Number(new URL(url).port))
      bystander = await connectClient('bystander')
    })

    afterEach(async () => {
      await bystander.settle()
      for (const socket of sockets.splice(0)) socket.destroy()
      assert.deepEqual(broker.stderr.match(/^.*(storage\.full|SIGKILL).*$/gm), null)
    })

    after(async () => {
      if (group === undefined) return
      await broker.stop()
      await group.remove()
      await rm(directory, { recursive: true })
    })

    async function connectClient(clientId: string, clean = true): Promise<RawClient> {
      const client = await RawClient.open(ports[0]!, 4)
      await client.connect({ clientId, clean, keepalive: 0 })
      return client
    }

    async function open(transport: Transport, clientId: string, clean = true): Promise<Socket> {
      const address = { host: '127.0.0.1', port: ports[TRANSPORTS.indexOf(transport)]! }
      const isTls = transport === 'node' || transport === 'native'
      const socket = isTls ? connectTls({ ...address, rejectUnauthorized: false }) : connect(address)
      sockets.push(socket.on('error', () => undefined))
      if (transport === 'ws') await ask(socket, Buffer.from(UPGRADE))
      await ask(socket, encode(transport, { cmd: 'connect', clientId, clean, keepalive: 0 }))
      return socket
    }

    async function ask(socket: Socket, request: Buffer): Promise<void> {
      socket.write(request)
      await once(socket, 'data')
    }

    async function shedCount(): Promise<number> {
      const text = await (await fetch(`${broker.adminUrl}/metrics`)).text()
      const lines = text.matchAll(/^grapevine_connections_shed_total\S* (\d+)$/gm)
      return lines.reduce((sum, [, count]) => sum + Number(count), 0)
    }

    /** Subscribes viewers, and sends `frameCount` frames to each. Returns their client ids. */
    async function stream(transport: Transport, viewers: Viewers): Promise<string[]> {
      const { qos, clean, count, frameCount, keepsReading = false } = viewers
      const names = Array.from({ length: count }, (_, index) => `${transport}-${qos}-${clean}-${index}`)
      for (const topic of names) {
        const socket = await open(transport, topic, clean)
        await ask(
          socket,
          encode(transport, { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] }),
        )
        if (!keepsReading) socket.pause()
      }
      const camera = await connectClient('camera')
      for (let frame = 0; frame < frameCount; frame++) {
        names.forEach((topic, index) => camera.publish(topic, FRAME, { qos, messageId: index + 1 }))
        if (qos === 0) await camera.settle()
        else for (let index = 0; index < count; index++) await camera.expect('puback')
      }
      await camera.disconnect()
      return names
    }

    it('sheds nobody while a gigabyte flows to viewers that read', async () => {
      await stream('tcp', { qos: 0, clean: true, count: 40, frameCount: 400, keepsReading: true })
      assert.equal(await shedCount(), 0)
    })

    const scenarios = workers === 1 ? TRANSPORTS : (['tcp'] as const)
    for (const transport of scenarios) {
      for (const qos of [0, 1] as const)
        it(`sheds viewers that stop reading at QoS ${qos}: ${transport}`, async () => {
          const before = await shedCount()
          await stream(transport, { qos, clean: true, count: 40 * workers, frameCount: 170 })
          assert((await shedCount()) > before)
        })

      it(`sheds clients that send most of a packet: ${transport}`, async () => {
        const before = await shedCount()
        const publish = { cmd: 'publish', topic: 't', qos: 0, dup: false, retain: false } as const
        const incomplete = encode(transport, { ...publish, payload: Buffer.alloc(1_000_000) }).subarray(0, -1)
        const senders: Socket[] = []
        for (let index = 0; index < 600; index++) senders.push(await open(transport, `half-${index}`))
        await Promise.all(senders.map(socket => new Promise(resolve => socket.write(incomplete, resolve))))

        await until(async () => (await shedCount()) > before, 'clients are shed')
      })
    }

    it('keeps the messages of persistent sessions whose clients it sheds', async () => {
      const before = await shedCount()
      const names = await stream('tcp', { qos: 1, clean: false, count: 100 * workers, frameCount: 40 })
      assert((await shedCount()) > before)
      for (const clientId of names) {
        const viewer = await connectClient(clientId, false)
        for (let frame = 0; frame < 40; frame++)
          viewer.send({ cmd: 'puback', messageId: (await viewer.expect('publish')).messageId! })
        await viewer.disconnect()
      }
    })
  })
