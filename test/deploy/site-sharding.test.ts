import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { generate } from 'mqtt-packet'
import { freePorts } from '../../bench/peers/free-ports.ts'
import type { SessionDetailsView } from '../../src/schemas/admin/sessions.ts'
import { eventually, until } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

const RECIPE = join(import.meta.dirname, '../../deploy/balancers/haproxy-sites.cfg')
const SITES = ['berlin', 'hamburg', ...Array.from({ length: 10 }, (_, index) => `plant${index}`)]
const DEVICES: Readonly<Record<string, IClientOptions>> = {
  meter: { protocolVersion: 3, protocolId: 'MQIsdp' },
  'pump-7': { protocolVersion: 4, will: { topic: 'status', payload: Buffer.from('offline') } },
  valve: {
    protocolVersion: 5,
    properties: { sessionExpiryInterval: 0, receiveMaximum: 10, userProperties: { firmware: '1.2' } },
    will: { topic: 'status', payload: Buffer.from('offline'), properties: { willDelayInterval: 1 } },
  },
}

/** Returns the two counters of the locality ratio, summed over the cluster. */
async function locality(mesh: RealMesh): Promise<{ published: number; crossNode: number }> {
  const scrapes = await Promise.all(
    mesh.nodes.map(async node => (await fetch(`${node.adminUrl}/metrics`)).text()),
  )
  const sum = (name: string): number =>
    [...scrapes.join('\n').matchAll(new RegExp(`^${name}\\S* (\\d+)$`, 'gm'))].reduce(
      (total, [, value]) => total + Number(value),
      0,
    )
  return {
    published: sum('grapevine_routing_publications_total'),
    crossNode: sum('grapevine_routing_cross_node_publications_total'),
  }
}

async function deliver(publisher: MqttClient, subscriber: MqttClient, topic: string): Promise<void> {
  await subscriber.subscribeAsync(topic, { qos: 1 })
  const received = new Promise(resolve => subscriber.once('message', resolve))
  await publisher.publishAsync(topic, '1', { qos: 1 })
  assert.equal(await received, topic)
}

describe('topic sharding', function () {
  this.timeout(60_000)
  const cleanups: (() => unknown)[] = []
  let mesh: RealMesh
  let port: number
  let haproxyLog: string

  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
  })

  async function startMesh(siblings: readonly string[] = []): Promise<void> {
    mesh = await RealMesh.start({
      store: 'shared',
      nodeIds: ['a', 'b', 'c'],
      siblings,
      config: strictBarrier,
    })
    cleanups.push(() => mesh.close())
  }

  /** Starts three nodes behind the shipped configuration, with loopback addresses and the given edit. */
  async function startCluster(edit = (text: string) => text): Promise<void> {
    await startMesh()
    port = (await freePorts(1))[0]!
    // The nodes share this process, so a busy machine must not fail their health checks.
    let text = edit(await readFile(RECIPE, 'utf8'))
      .replace('bind :1883', `bind 127.0.0.1:${port}`)
      .replace('mode tcp', 'mode tcp\n  timeout check 60s')
    for (const [index, { mqttAddress, adminUrl }] of mesh.nodes.entries())
      text = text.replace(`10.0.0.${index + 1}:1883`, `${mqttAddress} port ${new URL(adminUrl).port}`)
    assert.doesNotMatch(text, /10\.0\.0\./)
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-sharding-'))
    cleanups.push(() => rm(directory, { recursive: true }))
    const file = join(directory, 'haproxy.cfg')
    await writeFile(file, text)

    const haproxy = spawn('haproxy', ['-db', '-n', '256', '-f', file])
    const exited = once(haproxy, 'exit')
    cleanups.push(async () => {
      haproxy.kill()
      await exited
    })
    haproxyLog = ''
    haproxy.stderr.on('data', (chunk: Buffer) => (haproxyLog += chunk.toString()))
    await eventually(() => connectClient(''))
  }

  async function connectClient(clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
    const url = `mqtt://127.0.0.1:${port}`
    const client = await mqtt.connectAsync(url, { clientId, reconnectPeriod: 0, ...options }, false)
    cleanups.push(() => client.endAsync(true))
    return client
  }

  async function nodeOf(clientId: string): Promise<string> {
    const response = await fetch(`${mesh.node(0).adminUrl}/api/v1/sessions/${clientId}`)
    const { owner } = (await response.json()) as SessionDetailsView
    return owner?.nodeId ?? assert.fail(`${clientId} has no session`)
  }

  /** Connects a new client of every site, and returns their nodes. */
  function placeSites(device: string): Promise<string[]> {
    return Promise.all(
      SITES.map(async site => {
        await connectClient(`${site}-${device}`)
        return nodeOf(`${site}-${device}`)
      }),
    )
  }

  it('keeps the messages of each site on one node, in every MQTT version, and still delivers between sites', async () => {
    await startCluster()
    const nodes = await placeSites('first')
    assert.deepEqual(new Set(nodes), new Set(['a', 'b', 'c']))
    await Promise.all(
      SITES.map(async site => {
        const controller = await connectClient(site)
        for (const [name, options] of Object.entries(DEVICES))
          await deliver(await connectClient(`${site}-${name}`, options), controller, `${site}/${name}`)
      }),
    )
    assert.deepEqual(await locality(mesh), { published: 36, crossNode: 0 })

    const clientOn = (node: string) => connectClient(`${SITES[nodes.indexOf(node)]!}-gateway`)
    await deliver(await clientOn('a'), await clientOn('b'), 'alarm')
    assert.deepEqual(await locality(mesh), { published: 37, crossNode: 1 })
  })

  it('finds the site in a CONNECT that arrives in two parts', async () => {
    await startCluster()
    const nodes = await Promise.all(
      SITES.map(async site => {
        const packet = generate({ cmd: 'connect', clientId: `${site}-slow` })
        const socket = connect({ host: '127.0.0.1', port, noDelay: true })
        cleanups.push(() => socket.destroy())
        await once(socket, 'connect')
        socket.write(packet.subarray(0, 16))
        // HAProxy gives no sign that it has read the first part.
        await delay(50)
        socket.write(packet.subarray(16))
        await once(socket, 'data')
        return nodeOf(`${site}-slow`)
      }),
    )
    assert.deepEqual(nodes, await placeSites('fast'))
  })

  it('pins sites to a node, and moves only that node’s sites when it stops, each as a whole', async () => {
    await startCluster(text => text.replace('# use-server', 'use-server'))
    const before = await placeSites('first')
    assert.deepEqual(before.slice(0, 2), ['c', 'c'])

    await mesh.node(2).stop()
    await until(() => haproxyLog.includes('mqtt/c is DOWN'))
    const after = await placeSites('second')
    assert.deepEqual(await placeSites('third'), after)
    for (const [site, node] of before.entries()) assert.equal(after[site] !== node, node === 'c')
  })

  it('counts a message between two workers of one node as local', async () => {
    await startMesh(['a', 'b'])
    const publisher = await mesh.connect(0, 'publisher')
    await deliver(publisher, await mesh.connect(1, 'same-node'), 'reading')
    assert.deepEqual(await locality(mesh), { published: 1, crossNode: 0 })
    await deliver(publisher, await mesh.connect(2, 'other-node'), 'reading')
    assert.deepEqual(await locality(mesh), { published: 2, crossNode: 1 })
  })
})
