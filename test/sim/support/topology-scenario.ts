/**
 * Takes machines with several workers through a reconnect storm, the loss of a machine, a mode switch and rolling restarts, under the
 * workloads and checkers of a chaos run. Each phase throws unless it observes its effect.
 */
import assert from 'node:assert/strict'
import type { NodeId } from '../../../core/ids.ts'
import type { SubscriptionMode } from '../../../core/ports/subscription-mode.ts'
import {
  type ChaosOptions,
  type ChaosResult,
  runChaos,
  type ScriptContext,
} from '../../../sim/chaos/chaos-run.ts'
import type { ConnectionRecord } from '../../../sim/clients/history.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { IncarnationLeases } from '../../../sim/world/lease-log.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'

export interface TopologyOptions extends Omit<ChaosOptions, 'minutes' | 'isRoaming'> {
  /** The restarts continue until more than this many incarnations have acknowledged messages at both QoS 1 and 2. */
  readonly incarnations: number
}

const POLL_MS = 250
const WAIT_MAX_MS = 60_000
const PUBLISH_INTERVAL_MS = 4000
/** Long enough for the failover to complete without the machine. */
const REPLACEMENT_MS = 12_000
/** A rolling restart takes this many waves, in each of which several machines restart at once. */
const WAVES = 4
const RESTARTS = ['kill', 'restart-in-place', 'restart'] as const
/** Sets only the event budget. */
const MINUTES_MAX = 5

interface Device {
  readonly client: SimClient
  readonly home: SimNode
  /** The device's worker on the next machine. */
  readonly fallback: NodeId
}

export function runTopologyScenario(
  options: TopologyOptions,
  onProgress: (share: number) => void,
): Promise<ChaosResult> {
  return runChaos(
    { replicationFactor: 2, ...options, minutes: MINUTES_MAX, isRoaming: true },
    undefined,
    context => new TopologyScenario(context).play(options.incarnations, onProgress),
  )
}

class TopologyScenario {
  readonly #context: ScriptContext
  /** One for each worker. */
  readonly #devices: readonly Device[]
  /** Receives the messages of every device and keeps migrating, so its session must deduplicate those of every incarnation. */
  readonly #roamer: SimClient
  /** Receives the same messages, but is offline during the restarts. */
  readonly #sleeper: SimClient

  constructor(context: ScriptContext) {
    this.#context = context
    this.#devices = context.world.machines.flatMap((workers, machine) =>
      workers.map(home => this.#addDevice(home, machine)),
    )
    this.#roamer = this.#addSubscriber('roamer', 'fleet/+')
    this.#sleeper = this.#addSubscriber('sleeper', 'fleet/+')
  }

  async play(incarnations: number, onProgress: (share: number) => void): Promise<void> {
    const phases = [
      () => this.#untilHealthy(),
      () => this.#reconnectStorm(),
      () => this.#loseMachine(),
      () => this.#switchMode('etcd'),
      () => this.#switchMode('gossip'),
    ]
    const { clock, nodes } = this.#context.world
    const steps = phases.length + Math.ceil((incarnations / nodes.length - 1) * WAVES) + 2
    let turn = 0
    const timers = [
      clock.repeat(PUBLISH_INTERVAL_MS / nodes.length, () =>
        publish(this.#devices[turn++ % nodes.length] as Device),
      ),
      clock.repeat(PUBLISH_INTERVAL_MS, () => this.#roamer.dropConnection(true)),
    ]
    for (const [index, phase] of phases.entries()) {
      await phase()
      onProgress((index + 1) / steps)
    }
    this.#sleeper.disconnect()
    for (let wave = 0; this.#publishingIncarnations().size <= incarnations; wave++) {
      await this.#restart(wave)
      onProgress((phases.length + wave + 1) / steps)
    }
    for (const timer of timers) timer.cancel()
  }

  /** All clients lose their connections at once. The devices move to another machine, publish a retained status, and return. */
  async #reconnectStorm(): Promise<void> {
    for (const client of this.#context.workload.lasting) client.dropConnection(true)
    await this.#move(this.#devices, ({ fallback }) => fallback)
    for (const { client, home } of this.#devices)
      assert(client.publish(`r/status/${home.nodeId}`, 1, { retain: true }))
    await this.#move(this.#devices, ({ home }) => home.nodeId)
    await this.#untilHealthy()
  }

  /** Destroys the leader's machine. Its devices resume their sessions elsewhere before a new machine takes its place. */
  async #loseMachine(): Promise<void> {
    const { world } = this.#context
    const leader = world.nodes.find(({ broker }) => broker?.coordinator.leadership.isLeading)
    assert(leader !== undefined)
    const lost = world.workersOf(leader.nodeId)
    this.#injectOnMachine('burn', leader, REPLACEMENT_MS)
    assert(
      lost.every(({ lostMachines }) => lostMachines === 1),
      'the loss of the machine was skipped',
    )
    const displaced = this.#devices.filter(({ home }) => lost.includes(home))
    await this.#move(displaced, ({ fallback }) => fallback)
    assert(
      lost.every(({ isRunning }) => !isRunning),
      'the failover outlasted the replacement of the machine',
    )
    await this.#until('the new machine is ready', lost, ({ isReady }) => isReady)
    await this.#move(displaced, ({ home }) => home.nodeId)
    await this.#untilHealthy()
  }

  async #switchMode(mode: SubscriptionMode): Promise<void> {
    const { world } = this.#context
    // The request is refused if a member has just joined.
    const requests = world.clock.repeat(POLL_MS, () => world.node('node-0').setMode(mode))
    await this.#until(`the mode is ${mode}`, world.nodes, ({ broker }) => {
      const status = broker?.coordinator.mode.status()
      assert.notEqual(status?.last?.outcome, 'aborted', status?.last?.reason)
      return status?.mode === mode && status.current === undefined
    })
    requests.cancel()
  }

  async #restart(wave: number): Promise<void> {
    const { machines } = this.#context.world
    const chosen = machines.filter((_, index) => (index - wave) % Math.min(WAVES, machines.length) === 0)
    const before = new Set(chosen.flat().map(({ broker }) => broker))
    const kind = RESTARTS[wave % RESTARTS.length] as (typeof RESTARTS)[number]
    for (const [first] of chosen) this.#injectOnMachine(kind, first as SimNode, 1)
    await this.#until('the old processes have ended', chosen.flat(), ({ broker }) => !before.has(broker))
    await this.#untilHealthy()
  }

  /** Reconnects each device until it has resumed its session on its target worker. */
  async #move(devices: readonly Device[], targetOf: (device: Device) => NodeId): Promise<void> {
    const moves = devices.map(device => ({ client: device.client, nodeId: targetOf(device) }))
    await this.#until('the devices have moved', moves, ({ client, nodeId }) => {
      const last = this.#lastConnectionOf(client)
      if (last?.nodeId === nodeId && last.closedMs === undefined) return last.sessionPresent
      client.dropConnection(false)
      client.connect(nodeId)
      return false
    })
  }

  async #untilHealthy(): Promise<void> {
    const { clock, nodes } = this.#context.world
    const devices = this.#devices.map(device => ({ ...device, nodeId: device.home.nodeId }))
    await this.#until('all workers are ready', nodes, ({ isReady }) => isReady)
    await this.#until(
      'all devices are subscribed',
      devices,
      ({ client }) => client.isConnected && client.isSubscribed,
    )
    let published = this.#publishingIncarnations()
    const hasPublished = ({ nodeId }: SimNode): boolean =>
      published.has(this.#incarnationOf(nodeId, clock.now()))
    for (const device of this.#devices) if (!hasPublished(device.home)) publish(device)
    const refresh = clock.repeat(POLL_MS, () => (published = this.#publishingIncarnations()))
    await this.#until('all workers have acknowledged messages', nodes, hasPublished)
    refresh.cancel()
    await this.#until(
      'all replicas are in sync',
      nodes,
      ({ broker }) => broker?.replica?.at !== undefined && broker.replica.behindSinceMs === undefined,
    )
  }

  /** Advances the clock until `isDone` holds for all subjects at once. */
  async #until<Subject extends { readonly nodeId: NodeId }>(
    goal: string,
    subjects: readonly Subject[],
    isDone: (subject: Subject) => boolean,
  ): Promise<void> {
    const { clock, trace, uncaughtErrors } = this.#context.world
    for (let waitedMs = 0; ; waitedMs += POLL_MS) {
      const pending = subjects.filter(subject => !isDone(subject)).map(({ nodeId }) => nodeId)
      if (pending.length === 0) break
      assert(waitedMs < WAIT_MAX_MS, `timed out waiting until ${goal}: ${pending.join(', ')}`)
      await clock.advance(POLL_MS)
      assert.deepEqual(uncaughtErrors, [])
    }
    trace.note('RUN', goal)
  }

  #injectOnMachine(kind: 'burn' | (typeof RESTARTS)[number], { nodeId }: SimNode, durationMs: number): void {
    const { world, inject } = this.#context
    inject({ kind, node: nodeId, hitsAllWorkers: true, atMs: world.clock.now(), durationMs })
  }

  /** Returns the incarnations that have received and acknowledged device messages at both QoS 1 and 2. */
  #publishingIncarnations(): ReadonlySet<IncarnationLeases> {
    const atQos = (wanted: number): Set<IncarnationLeases> => {
      const connections = new Set<ConnectionRecord>()
      for (const { topic, qos, sends, acknowledgedOn } of this.#context.history.publishes)
        if (
          qos === wanted &&
          topic.startsWith('fleet/') &&
          acknowledgedOn &&
          acknowledgedOn === sends[0]?.connection
        )
          connections.add(acknowledgedOn)
      return new Set(
        [...connections].map(({ nodeId, connectSentMs }) => this.#incarnationOf(nodeId, connectSentMs)),
      )
    }
    const atQos2 = atQos(2)
    return new Set([...atQos(1)].filter(incarnation => atQos2.has(incarnation)))
  }

  #incarnationOf(nodeId: NodeId, atMs: number): IncarnationLeases {
    return this.#context.world.incarnations.findLast(
      ({ machine, isPromoted, startedMs }) => machine === nodeId && !isPromoted && startedMs <= atMs,
    ) as IncarnationLeases
  }

  #lastConnectionOf({ profile }: SimClient): ConnectionRecord | undefined {
    return this.#context.history.connections.findLast(({ clientId }) => clientId === profile.clientId)
  }

  /** Adds a device whose client id selects the worker `home`. It subscribes to the device of its fallback worker. */
  #addDevice(home: SimNode, machine: number): Device {
    for (let serial = 0; ; serial++) {
      const clientId = `fleet-${machine}-${serial}`
      const workers = this.#context.world.workersFor(clientId)
      if (workers[machine] !== home.nodeId) continue
      const fallback = workers[(machine + 1) % workers.length] as NodeId
      return { client: this.#addSubscriber(clientId, `fleet/${fallback}`, home.nodeId), home, fallback }
    }
  }

  #addSubscriber(clientId: string, filter: string, home?: NodeId): SimClient {
    const client = this.#context.workload.addClient(clientId, { home })
    client.subscribe({ filter, qos: 2, barrier: 'all' })
    client.connect()
    return client
  }
}

function publish({ client, home }: Device): void {
  for (const qos of [1, 2] as const) client.publish(`fleet/${home.nodeId}`, qos)
}
