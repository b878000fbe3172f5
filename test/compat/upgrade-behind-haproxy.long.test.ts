import assert from 'node:assert/strict'
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { freePorts } from '../../bench/peers/free-ports.ts'
import type { LoadPublisher } from '../durability/load-publisher.ts'
import type { LoadSubscriber } from '../durability/load-subscriber.ts'
import { LoadedCluster } from '../faults/loaded-cluster.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { releasedSoftware } from './released-software.ts'
import { lastRelease } from './released.ts'

const config = join(import.meta.dirname, '../../deploy/balancers/haproxy.cfg')
const env = { ...process.env, PATH: ['/usr/sbin', process.env['PATH']].join(delimiter) }

/** HAProxy with the configuration in `deploy/`, in front of a lab's nodes. */
class Balancer {
  readonly mqtt: string
  readonly #directory: string
  readonly #child: ChildProcess

  private constructor(directory: string, mqtt: string, child: ChildProcess) {
    this.#directory = directory
    this.mqtt = mqtt
    this.#child = child
  }

  static async start({ lab, nodeIds }: LoadedCluster): Promise<Balancer> {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-haproxy-'))
    const mqtt = join(directory, 'mqtt')
    const ports = await freePorts(nodeIds.length)
    let text = (await readFile(config, 'utf8')).replace('bind :1883', `bind unix@${mqtt}`)
    text = text.slice(0, text.indexOf('listen mqtts'))
    for (const [index, nodeId] of nodeIds.entries()) {
      const node = lab.node(nodeId)
      const check = `addr 127.0.0.1 port ${ports[index] ?? 0}`
      const line = `server node-${index} node-${index}:1883`
      assert.ok(text.includes(line), line)
      text = text.replace(line, `server node-${index} unix@${node.mqtt} ${check}`)
      // The nodes are reachable only through Unix sockets, so a TCP listener relays each health check.
      text += `\nlisten admin-${index}\n  bind 127.0.0.1:${ports[index] ?? 0}\n  server admin unix@${node.admin}\n`
    }
    const file = join(directory, 'haproxy.cfg')
    await writeFile(file, text)
    const child = spawn('haproxy', ['-db', '-f', file], { env, stdio: ['ignore', 'inherit', 'inherit'] })
    return new Balancer(directory, mqtt, child)
  }

  async stop(): Promise<void> {
    const ended = once(this.#child, 'exit')
    this.#child.kill('SIGKILL')
    await ended
    await rm(this.#directory, { recursive: true })
  }
}

/** A client that reconnects automatically, as a client library would. */
interface Kept {
  readonly isThere: Promise<void>
  /** Stops the client and returns the longest time in milliseconds that it needed to reconnect. */
  stop(): Promise<number>
}

function keepConnected(client: LoadPublisher | LoadSubscriber, target: string): Kept {
  const there = Promise.withResolvers<void>()
  let isOver = false
  let longestMs = 0
  const run = async (): Promise<void> => {
    let lostAtMs: number | undefined
    while (!isOver) {
      if ((await client.connect(target)) !== 0) {
        await delay(100)
        continue
      }
      there.resolve()
      if (lostAtMs !== undefined) longestMs = Math.max(longestMs, performance.now() - lostAtMs)
      await client.closed
      lostAtMs = performance.now()
    }
  }
  const running = run()
  const stop = async (): Promise<number> => {
    isOver = true
    client.drop()
    await running
    return longestMs
  }
  return { isThere: there.promise, stop }
}

describe('a cluster of the last release behind HAProxy, under load', function () {
  this.timeout(600_000)

  before(async function () {
    const missing =
      (await NetworkLab.unavailableReason()) ??
      (spawnSync('haproxy', ['-v'], { env }).status === 0 ? undefined : 'this needs HAProxy')
    if (missing === undefined) return
    console.warn(`      ${missing}`)
    this.skip()
  })

  it('upgrades node by node, draining each before it stops, and loses nothing', async () => {
    const { commit } = await lastRelease()
    const cluster = await LoadedCluster.start({ software: await releasedSoftware(commit) })
    const { lab, nodeIds, publishers, subscribers } = cluster
    const balancer = await Balancer.start(cluster)
    const kept: Kept[] = []
    let isFailed = true
    try {
      for (const clients of [subscribers, publishers]) {
        kept.push(...clients.map(client => keepConnected(client, balancer.mqtt)))
        await Promise.all(kept.map(({ isThere }) => isThere))
      }
      await cluster.progress()
      for (const nodeId of nodeIds) {
        assert.equal(await lab.grapevine(nodeId, 'drain'), 0)
        assert.equal(await lab.stop(nodeId), 0)
        lab.upgrade(nodeId)
        await lab.startNode(nodeId)
        await cluster.progress()
      }
      await cluster.assertDeliveries({ isOrderKept: false })
      const gapsMs = await Promise.all(kept.map(client => client.stop()))
      console.log(`      longest time without a connection: ${(Math.max(...gapsMs) / 1000).toFixed(1)} s`)
      isFailed = false
    } finally {
      await Promise.all(kept.map(client => client.stop()))
      await balancer.stop()
      await cluster.close(isFailed)
    }
  })
})
