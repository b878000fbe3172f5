/**
 * Measures availability under `--disk-faults` and `--misconfigured`. Each route has its own topic and publisher, because acknowledgements
 * are ordered: a publisher that waits for a faulty machine would also hold up its messages to healthy ones.
 */
import type { NodeId } from '../../core/ids.ts'
import { RECOVERY_DEADLINE_MS } from '../checkers/availability.ts'
import type { AvailabilityOutcome, DiskFaultPeriod, Probe } from '../checkers/checker.ts'
import { History, payloadOf, type PublishRecord } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import { withoutSuffix } from '../world/node-options.ts'
import type { World } from '../world/world.ts'
import { isDiskFault } from './disk-fault-plan.ts'
import type { Fault } from './fault-plan.ts'
import { healthLists } from './health-warnings.ts'
import { criticalSpace } from './machine-faults/disk-faults.ts'
import { isMisconfiguration } from './misconfiguration-plan.ts'
import { workloadClient } from './workload-client.ts'

const CONNECT_AT_MS = 4000
const FIRST_PROBE_AT_MS = 8000
const INTERVAL_MS = 1000
const NEW_CLIENT_EVERY_ROUNDS = 4
const MOVE_INTERVAL_MS = 7000
/** Time from the start of a fault until the machine's sessions must be served elsewhere. */
const HANDOVER_DEADLINE_MS = 20_000
const FAILOVER_DEADLINE_MS = 60_000
const WARNING_DEADLINE_MS = 20_000

interface Route extends Pick<Probe, 'machines' | 'isRoaming'> {
  readonly publisher: SimClient
  /** The subscriber's client id. */
  readonly subscriber: string
}

export class ProbeWorkload {
  readonly history = new History()
  readonly lasting: SimClient[] = []
  readonly #world: World
  readonly #routes: Route[] = []
  /** `publish` is undefined if the publisher was disconnected or had too many messages in flight. */
  readonly #messages: { route: Route; startMs: number; publish: PublishRecord | undefined }[] = []
  readonly #newClients: { clientId: string; machine: NodeId; startMs: number }[] = []
  readonly #warningProbes: Probe[] = []
  #isOver = false

  constructor(world: World) {
    this.#world = world
  }

  start(faults: readonly Fault[]): void {
    const { machines, clock } = this.#world
    for (const from of machines.keys()) {
      const next = (from + 1) % machines.length
      this.#addRoute(from, from, false)
      this.#addRoute(from, next, false)
      this.#addRoute(from, next, true)
    }
    if (machines.length > 2) for (const from of [0, 1]) this.#addMovingRoute(from, faults)
    clock.schedule(FIRST_PROBE_AT_MS, () => this.#probe(0))
    for (const { node, atMs, durationMs } of faults.filter(isDiskFault))
      if (durationMs > WARNING_DEADLINE_MS)
        clock.schedule(atMs + WARNING_DEADLINE_MS, () => this.#probeWarning(node))
  }

  windDown(): void {
    this.#isOver = true
    for (const client of this.lasting) client.connect()
  }

  outcome(faults: readonly Fault[]): Omit<AvailabilityOutcome, 'warnings'> {
    return {
      history: this.history,
      probes: [...this.#messageProbes(), ...this.#newClientProbes(), ...this.#warningProbes],
      faults: faults.filter(isDiskFault).map(fault => this.#periodOf(fault)),
      firstOtherFaultMs:
        faults.find(fault => !isDiskFault(fault) && !isMisconfiguration(fault))?.atMs ?? Infinity,
    }
  }

  #periodOf({ name, node, atMs, durationMs }: Fault & { kind: 'machine' }): DiskFaultPeriod {
    const { replicationFactor, inSyncPolicy, machines } = this.#world
    const period = { machine: node, fromMs: atMs, toMs: atMs + durationMs }
    if (name === criticalSpace.name)
      return { ...period, sessionOutageMs: HANDOVER_DEADLINE_MS, peerOutageMs: 0 }
    const needsEveryReplica = inSyncPolicy !== 'never' && Math.min(replicationFactor, machines.length) === 2
    const replacementMs = inSyncPolicy === 'always' && machines.length === 2 ? Infinity : FAILOVER_DEADLINE_MS
    return {
      ...period,
      sessionOutageMs: replicationFactor > 1 ? FAILOVER_DEADLINE_MS : Infinity,
      peerOutageMs: needsEveryReplica ? replacementMs : 0,
    }
  }

  /** `from` and `to` are machine indices. A roaming subscriber only starts on `to`. */
  #addRoute(from: number, to: number, isRoaming: boolean): void {
    const subscriber = isRoaming ? `probe-roaming-${to}` : `probe-${from}-to-${to}`
    const subscription = { filter: `probe/${subscriber}`, qos: 2, barrier: 'all' } as const
    this.#addClient(subscriber, to, isRoaming).subscribe(subscription)
    const publisher = this.#addClient(`${subscriber}-pub`, from, false)
    const machines = (isRoaming ? [from] : [from, to]).map(index => this.#machineId(index))
    this.#routes.push({ publisher, subscriber, machines, isRoaming })
    if (!isRoaming) return
    // A node that is short of space treats messages for offline sessions differently, so every machine has one.
    const offline = this.#addClient(`probe-offline-${to}`, to, false)
    offline.subscribe(subscription)
    this.#world.clock.schedule(FIRST_PROBE_AT_MS, () => offline.disconnect())
  }

  /** The subscriber keeps moving between healthy machines. Each migration involves every member, the faulty one included. */
  #addMovingRoute(from: number, faults: readonly Fault[]): void {
    const { clock } = this.#world
    const subscriber = `probe-moving-${from}`
    const client = workloadClient(this.#world, this.history, subscriber, {})
    client.subscribe({ filter: `probe/${subscriber}`, qos: 2, barrier: 'all' })
    this.lasting.push(client)
    const publisher = this.#addClient(`${subscriber}-pub`, from, false)
    this.#routes.push({ publisher, subscriber, machines: [this.#machineId(from)], isRoaming: false })
    // The session leaves a machine at least one interval before its fault.
    const isNear = ({ atMs, durationMs }: Fault): boolean =>
      atMs - 2 * MOVE_INTERVAL_MS < clock.now() && clock.now() < atMs + durationMs + RECOVERY_DEADLINE_MS
    const move = (count: number): void => {
      if (this.#isOver) return
      const faulty = faults
        .filter(isDiskFault)
        .filter(isNear)
        .map(({ node }) => node)
      const healthy = this.#world
        .workersFor(subscriber)
        .filter((_, index) => !faulty.includes(this.#machineId(index)))
      client.disconnect()
      client.connect(healthy[count % healthy.length])
      clock.schedule(MOVE_INTERVAL_MS, () => move(count + 1))
    }
    clock.schedule(CONNECT_AT_MS, () => move(from))
  }

  #addClient(clientId: string, machine: number, isRoaming: boolean): SimClient {
    const home = this.#world.workersFor(clientId)[machine]
    const client = workloadClient(
      this.#world,
      this.history,
      clientId,
      isRoaming ? { isLoadBalanced: true } : { home },
    )
    this.#world.clock.schedule(CONNECT_AT_MS, () => client.connect(home))
    this.lasting.push(client)
    return client
  }

  #probe(round: number): void {
    if (this.#isOver) return
    const { clock, machines } = this.#world
    for (const route of this.#routes) {
      const qos = round % 2 === 0 ? 1 : 2
      // A large retained message is stored on two particular nodes, which may include the faulty one.
      const form = { retain: round % 3 === 0, isLarge: round % 9 === 0 }
      const isSent = route.publisher.publish(`probe/${route.subscriber}`, qos, form)
      const publish = isSent ? this.history.publishes.at(-1) : undefined
      this.#messages.push({ route, startMs: clock.now(), publish })
    }
    if (round % NEW_CLIENT_EVERY_ROUNDS === 0)
      this.#connectNewClient(this.#newClients.length % machines.length)
    clock.schedule(INTERVAL_MS, () => this.#probe(round + 1))
  }

  #probeWarning(machine: NodeId): void {
    const startMs = this.#world.clock.now()
    const { workerIds } = this.#world.node(machine)
    const isShown = healthLists(this.#world).every(list =>
      list.some(({ nodes }) => nodes.some(name => workerIds.includes(withoutSuffix(name)))),
    )
    const description = `finding a warning about ${machine} on every node`
    this.#warningProbes.push({
      description,
      machines: [],
      isRoaming: false,
      startMs,
      completedMs: isShown ? startMs : Infinity,
    })
  }

  #connectNewClient(machine: number): void {
    const { clock } = this.#world
    const clientId = `probe-new-${this.#newClients.length}`
    const home = this.#world.workersFor(clientId)[machine]
    const client = workloadClient(this.#world, this.history, clientId, { home })
    client.subscribe({ filter: `probe/${clientId}`, qos: 1, barrier: 'settled' })
    client.connect()
    const poll = clock.repeat(INTERVAL_MS, () => {
      if (!client.isSubscribed) return
      poll.cancel()
      client.disconnect(true)
    })
    this.#newClients.push({ clientId, machine: this.#machineId(machine), startMs: clock.now() })
  }

  /** A message probe is complete when the message is both acknowledged and delivered. */
  #messageProbes(): Probe[] {
    const deliveries = Map.groupBy(
      this.history.deliveries,
      ({ clientId, payload }) => `${clientId} ${payload}`,
    )
    return this.#messages.map(({ route: { subscriber, machines, isRoaming }, startMs, publish }) => {
      const payload = publish && payloadOf(publish.publisher, publish.sequence)
      const deliveredMs = deliveries.get(`${subscriber} ${payload}`)?.[0]?.atMs
      const completedMs = Math.max(deliveredMs ?? Infinity, publish?.acknowledgedMs ?? Infinity)
      const description = `publishing ${payload ?? 'a message'} on ${machines[0]} to ${subscriber}`
      return { description, machines, isRoaming, startMs, completedMs }
    })
  }

  #newClientProbes(): Probe[] {
    const subscriptions = Map.groupBy(this.history.subscriptions, ({ clientId }) => clientId)
    return this.#newClients.map(({ clientId, machine, startMs }) => ({
      description: `connecting and subscribing ${clientId} on ${machine}`,
      machines: [machine],
      isRoaming: false,
      startMs,
      completedMs: subscriptions.get(clientId)?.[0]?.subackMs ?? Infinity,
    }))
  }

  #machineId(index: number): NodeId {
    return this.#world.machines[index]![0]!.nodeId
  }
}
