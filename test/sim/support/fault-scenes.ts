/**
 * Scripted faults for planted bugs that need a particular order of events, which a seed would provide only until the workload changes.
 * Each scene runs on three replicated nodes and must pass the checkers if no bug is planted.
 */
import { check, type FoundViolation } from '../../../sim/checkers/all-checkers.ts'
import type { Span } from '../../../sim/checkers/checker.ts'
import { readRetained } from '../../../sim/chaos/observations.ts'
import type { ClientProfile } from '../../../sim/clients/client-profile.ts'
import { History } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { isolated } from '../../../sim/world/ambient.ts'
import { CLIENTS, type Site, STORE } from '../../../sim/world/network-conditions.ts'
import { World } from '../../../sim/world/world.ts'
import { OutcomeBuilder } from './outcome-builder.ts'

const CLEAN = { cleanStart: true, expirySeconds: 0 }

class Scene {
  readonly history = new History()
  readonly faultPeriods: Span[] = []
  readonly world = new World({
    seed: 1,
    nodes: 3,
    replicationFactor: 2,
    isDetailed: false,
    latency: { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 },
    gossip: { lost: 0, doubled: 0, delayMs: 1 },
    retained: { retainedTombstoneTtlMs: 30_000 },
  })
  /** The retained messages on `k/#` of each node, if the scene has read them. */
  retained: readonly ReadonlyMap<string, string>[] = []

  pass(seconds: number): Promise<void> {
    return this.world.clock.advance(seconds * 1000)
  }

  /** Connects a client, by default with a persistent session. It reconnects to the same node. */
  async connect(clientId: string, home: string, profile: Partial<ClientProfile> = {}): Promise<SimClient> {
    const { world, history } = this
    const { clock, trace, nodes } = world
    const client = new SimClient(
      {
        clock,
        trace,
        history,
        nodeIds: nodes.map(({ nodeId }) => nodeId),
        dial: (nodeId, listener) => world.node(nodeId).dial(listener),
      },
      {
        clientId,
        home,
        version: 5,
        cleanStart: false,
        expirySeconds: 3600,
        willDelaySeconds: undefined,
        ...profile,
      },
      world.random(clientId),
    )
    client.connect()
    await this.pass(0.5)
    return client
  }

  /** Runs `fault`, and records its duration as a fault period. */
  async during(fault: () => Promise<void>): Promise<void> {
    const fromMs = this.world.clock.now()
    await fault()
    this.faultPeriods.push({ fromMs, toMs: this.world.clock.now() })
  }

  cut(site: Site, others: readonly Site[]): void {
    for (const other of others) {
      this.world.conditions.block(site, other)
      this.world.conditions.block(other, site)
    }
  }

  kill(nodeId: string): void {
    this.world.node(nodeId).shouldRestart = false
    this.world.node(nodeId).crash('killed')
  }

  /** Makes a client on node-0 retain a message on `r`, and then publish ten times per second. */
  async startTraffic(): Promise<void> {
    const publisher = await this.connect('pub', 'node-0', CLEAN)
    publisher.publish('r', 1, { retain: true })
    this.world.clock.repeat(100, () => void publisher.publish('t', 1))
    await this.pass(1)
  }
}

const scenes = {
  async 'a client returns after its session has expired'(scene) {
    const client = await scene.connect('x', 'node-0', { expirySeconds: 3 })
    client.dropConnection(false)
    await scene.pass(10)
    client.connect('node-1')
  },

  async 'a client ends its session and returns'(scene) {
    const client = await scene.connect('x', 'node-0')
    client.disconnect(true)
    await scene.pass(1)
    client.connect('node-1')
  },

  async 'a CONNECT goes unanswered, and the client is later failed over'(scene) {
    await scene.during(async () => {
      scene.cut('node-2', [CLIENTS])
      const unanswered = await scene.connect('x', 'node-2', { expirySeconds: 1 })
      unanswered.dropConnection(false)
      scene.world.node('node-2').crash('killed')
      await scene.pass(10)
    })
    const client = await scene.connect('x', 'node-0')
    client.disableReconnect()
    // An immediate fault could leave the session unannounced, which allows Session Present 0.
    await scene.pass(2)
    await scene.during(async () => {
      scene.kill('node-0')
      await scene.pass(20)
    })
    await scene.connect('x', 'node-1')
  },

  async 'a node is paused for five seconds'(scene) {
    await scene.startTraffic()
    // The node must decide on its own: it cannot learn that its lease has expired.
    scene.cut('node-0', [STORE, 'node-1', 'node-2'])
    scene.world.node('node-0').stop()
    await scene.pass(5)
    scene.world.node('node-0').continue(false)
    await scene.pass(2)
  },

  async 'a node runs on peer leases and then loses its peers'(scene) {
    await scene.startTraffic()
    const subscriber = await scene.connect('sub', 'node-0', CLEAN)
    scene.cut('node-0', [STORE])
    await scene.pass(6)
    scene.cut('node-0', ['node-1', 'node-2'])
    await scene.pass(4)
    subscriber.subscribe({ filter: 'r', qos: 1, barrier: 'local' })
    await scene.pass(2)
  },

  async 'a promoted replica is partitioned'(scene) {
    await scene.connect('x', 'node-0')
    const { world } = scene
    const { onPromoted } = world
    world.onPromoted = broker => {
      onPromoted(broker)
      const host = world.incarnations.at(-1)?.machine ?? ''
      broker.whenServing(() => scene.cut(host, [STORE, host === 'node-1' ? 'node-2' : 'node-1']))
    }
    scene.kill('node-0')
    await scene.pass(30)
  },

  async 'the client of a failed node starts clean and then resumes'(scene) {
    const watcher = await scene.connect('will-watch', 'node-1')
    watcher.subscribe({ filter: 'w/+', qos: 2, barrier: 'all' })
    const client = await scene.connect('x', 'node-0', { willDelaySeconds: 20 })
    client.disableReconnect()
    await scene.during(async () => {
      scene.kill('node-0')
      const clean = await scene.connect('x', 'node-1', { cleanStart: true })
      for (let step = 0; step < 1000 && !clean.isConnected; step++) await scene.pass(0.01)
      clean.disconnect()
      await scene.connect('x', 'node-2')
    })
    await scene.pass(90)
  },

  async 'a client disconnects shortly before overlapping faults'(scene) {
    const watcher = await scene.connect('will-watch', 'node-1')
    watcher.subscribe({ filter: 'w/+', qos: 2, barrier: 'all' })
    const client = await scene.connect('x', 'node-0', { willDelaySeconds: 10 })
    client.disconnect()
    await scene.pass(2)
    await scene.during(async () => {
      scene.world.node('node-2').stop()
      await scene.during(async () => {
        scene.world.node('node-0').crash('killed')
        await scene.pass(5)
      })
      scene.world.node('node-2').continue(false)
      await scene.pass(30)
    })
  },

  async 'one of two group members is offline'(scene) {
    const offline = await scene.connect('offline', 'node-1')
    const connected = await scene.connect('connected', 'node-2')
    for (const member of [offline, connected])
      member.subscribe({ filter: 't', group: 'g', qos: 1, barrier: 'all' })
    const publisher = await scene.connect('pub', 'node-0', CLEAN)
    offline.disconnect()
    await scene.pass(5)
    // QoS 0, because a queued message would be moved to the connected member.
    for (let i = 0; i < 20; i++) publisher.publish('t', 0)
  },

  async 'a write fails while messages arrive for an offline session'(scene) {
    const subscriber = await scene.connect('sub', 'node-1')
    subscriber.subscribe({ filter: 't', qos: 1, barrier: 'all' })
    await scene.pass(1)
    subscriber.disconnect()
    const first = await scene.connect('first', 'node-0')
    const late = await scene.connect('late', 'node-2')
    const { disk } = scene.world.node('node-1')
    await scene.during(async () => {
      disk.isFull = true
      first.publish('t', 1)
      await scene.pass(0.05)
      late.publish('t', 1)
      await scene.pass(0.5)
      disk.isFull = false
      await scene.pass(10)
    })
    subscriber.connect('node-1')
    await scene.pass(2)
  },

  async 'a node returns after the tombstone of a deletion has expired'(scene) {
    const writer = await scene.connect('writer', 'node-0')
    writer.publish('k/1', 1, { retain: true })
    await scene.pass(20)
    await scene.during(async () => {
      scene.kill('node-2')
      await scene.pass(20)
      writer.publish('k/1', 1, { retain: true, isEmpty: true })
      await scene.pass(120)
      // As after a restart or another day, only the coverage can still show the deletion.
      for (const { broker } of scene.world.nodes) broker?.mqtt.retained.tombstones.expireDropped(Infinity)
      scene.world.node('node-2').boot()
      await scene.pass(30)
    })
    scene.retained = await readRetained(scene.world, 'k/#')
  },
} satisfies Record<string, (scene: Scene) => Promise<void>>

export type FaultScene = keyof typeof scenes

/** The scenes end without healing their faults, so the checkers that need a settled cluster do not apply. */
const CHECKERS = new Set([
  'acknowledged-means-kept',
  'session-present',
  'fences-itself',
  'wills',
  'shared-groups',
  'one-owner',
  'comes-to-rest',
  'retained-survives',
])

/** Must run in a simulation thread. `tamper` plants a bug. */
export async function playFaultScene(
  name: FaultScene,
  tamper?: (world: World) => void,
): Promise<{ readonly violations: readonly FoundViolation[] }> {
  const scene = new Scene()
  const { world, history, faultPeriods } = scene
  tamper?.(world)
  await isolated(
    async () => {
      for (const node of world.nodes) node.boot()
      await scene.pass(5)
      await scenes[name](scene)
      await scene.pass(1)
    },
    reason => world.reportUncaught(String(reason)),
  )
  const { incarnations, starts, uncaughtErrors } = world
  const observed = { history, faultPeriods, incarnations, starts, uncaughtErrors, endMs: world.clock.now() }
  const longLived = { history, values: scene.retained, lostMachines: 0, holderCount: 2 }
  const found = check({ ...new OutcomeBuilder().outcome, ...observed, longLived })
  return { violations: found.filter(({ checker }) => CHECKERS.has(checker)) }
}
