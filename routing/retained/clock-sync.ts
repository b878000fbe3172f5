/**
 * Measures the system clocks of the other machines for this node's `ClusterClock` (PROTOCOL 1.16).
 *
 * It probes every new link, and then one machine per second. Invariant: the reply to a link's first probe precedes every digest and every
 * response on the same channel, so a starting node knows the cluster time before it judges its peers' stamps.
 */
import { agree, CLOCK_TOLERANCE_MS } from '../../core/cluster-clock.ts'
import type { ClusterClock, ConfirmedTime, MachineReading } from '../../core/cluster-clock.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { machineOf, type Member } from '../../core/ports/membership.ts'
import type { PeerAddress, PeerListener, PeerTransport } from '../../core/ports/peer-transport.ts'
import { encodeRetainedFrame, type ClockFrame } from '../wire/retained-frame-codec.ts'

const PROBE_INTERVAL_MS = 1000
/** The rate at which a reading loses accuracy: the fastest that NTP slews a clock. */
const DRIFT_MAX = 500e-6
/** On an overloaded machine, a stall between two readings can look like a wrong clock for one tick. */
const LOGGED_TICKS_MIN = 2

interface SyncPorts {
  readonly clock: ClusterClock
  readonly transport: PeerTransport
  readonly logger: Logger
}

export class ClockSync {
  readonly #ports: SyncPorts
  readonly #nodeId: NodeId
  /** For each member, including this one: the machine whose clock it reads. */
  #machines = new Map<NodeId, NodeId>()
  /** By machine. */
  readonly #readings = new Map<NodeId, MachineReading>()
  /** The links whose first probe has no reply yet. */
  readonly #unmeasured = new Map<NodeId, { readonly peer: PeerAddress; readonly features: number }>()
  readonly #peerListeners: PeerListener[] = []
  readonly #stepListeners: (() => void)[] = []
  #synchronized: PromiseWithResolvers<void> | undefined
  /** True if some machine's clock was set since the last tick. Others may have been set with it. */
  #hasSeenStep = false
  #systemLeadMs = 0
  #probeCount = 0
  /** Consecutive ticks at which the system clock was found to be wrong. */
  #skewedTicks = 0
  #timer: Timer | undefined

  constructor(ports: SyncPorts, nodeId: NodeId) {
    this.#ports = ports
    this.#nodeId = nodeId
    ports.transport.addPeerListener({
      onPeerUp: (peer, features) => {
        this.#unmeasured.set(peer.nodeId, { peer, features })
        this.#probe(peer.nodeId)
      },
      onPeerDown: (peer, silentMs) => {
        this.#unmeasured.delete(peer.nodeId)
        this.#update()
        for (const listener of this.#peerListeners) listener.onPeerDown(peer, silentMs)
      },
    })
  }

  /** Like `PeerTransport.addPeerListener`, but a link counts as up only once the peer's clock is measured. */
  addPeerListener(listener: PeerListener): void {
    this.#peerListeners.push(listener)
  }

  /** Calls back when other machines' clocks have moved the cluster time. */
  onStep(listener: () => void): void {
    this.#stepListeners.push(listener)
  }

  get hasUnmeasuredLinks(): boolean {
    return this.#unmeasured.size > 0
  }

  /** Resolves once the cluster time is confirmed, or every link is measured. Returns undefined if that is already so. */
  whenSynchronized(): Promise<void> | undefined {
    return this.#isSynchronized ? undefined : (this.#synchronized ??= Promise.withResolvers()).promise
  }

  /**
   * True if the system clock was last found to be behind, or other machines have yet to confirm it. Its own workers agree with it anyway.
   */
  get mayBeBehind(): boolean {
    const { clock, transport } = this.#ports
    if (clock.confirmed !== undefined) return false
    const mayConfirm = (nodeId: NodeId): boolean =>
      transport.isUp(nodeId) || !transport.capabilities.wasLinked(nodeId)
    return (
      clock.timeline.savedClockAheadMs < 0 || this.#membersElsewhere().some(([nodeId]) => mayConfirm(nodeId))
    )
  }

  /** Replaces the members, including this one. A promoted replica reads the clock of its host. */
  setMembers(members: readonly Member[]): void {
    const machines = new Map(members.map(member => [member.nodeId, machineOf(member)]))
    for (const { nodeId, promotedReplica } of members)
      if (promotedReplica !== undefined)
        machines.set(nodeId, machines.get(promotedReplica) ?? promotedReplica)
    this.#machines = machines
    if (members.length > 1) this.#timer ??= this.#ports.clock.repeat(PROBE_INTERVAL_MS, () => this.#tick())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  handle(from: NodeId, frame: ClockFrame): void {
    const { clock } = this.#ports
    const nowMs = clock.timeline.now()
    if (frame.type === 'clockProbe') {
      const confirmed = clock.confirmed && { wallMs: clock.wallNow(), ageMs: nowMs - clock.confirmed.atMs }
      const systemMs = nowMs + clock.systemLeadMs
      return this.#send(from, { type: 'clockReply', sentAtMs: frame.sentAtMs, systemMs, confirmed })
    }
    const { sentAtMs, systemMs, confirmed } = frame
    const errorMs = (nowMs - sentAtMs) / 2
    const repliedAtMs = nowMs - errorMs
    const machine = this.#machines.get(from)
    const trustsItself =
      confirmed !== undefined && Math.abs(confirmed.wallMs - systemMs) <= CLOCK_TOLERANCE_MS
    if (machine !== undefined)
      this.#record({ machine, trustsItself, leadMs: systemMs - repliedAtMs, errorMs })
    this.#measured(
      from,
      confirmed && { leadMs: Math.round(confirmed.wallMs - repliedAtMs), atMs: sentAtMs - confirmed.ageMs },
    )
  }

  get #isSynchronized(): boolean {
    return this.#ports.clock.confirmed !== undefined || !this.hasUnmeasuredLinks
  }

  /** A delayed reply does not replace a more accurate reading, unless it contradicts that. */
  #record(reading: MachineReading): void {
    const known = this.#readings.get(reading.machine) ?? reading
    if (!agree(known, reading)) this.#hasSeenStep = true
    const { leadMs, errorMs } = known.errorMs < reading.errorMs && agree(known, reading, 0) ? known : reading
    this.#readings.set(reading.machine, { ...reading, leadMs, errorMs })
  }

  #tick(): void {
    const { systemLeadMs, confirmed } = this.#ports.clock
    const wasSet = Math.abs(systemLeadMs - this.#systemLeadMs) > CLOCK_TOLERANCE_MS
    if (wasSet) this.#hasSeenStep = true
    this.#systemLeadMs = systemLeadMs
    for (const [machine, reading] of this.#readings)
      // A wrong clock may have been corrected since its reading, which would make this machine's step the median. It is probed again below.
      if (wasSet && confirmed && !agree(reading, { ...confirmed, errorMs: 0 })) this.#readings.delete(machine)
      else
        this.#readings.set(machine, { ...reading, errorMs: reading.errorMs + PROBE_INTERVAL_MS * DRIFT_MAX })
    const peers = [...this.#peersByMachine().values()]
    const due = this.#hasSeenStep ? peers : peers.splice(this.#probeCount++ % peers.length, 1)
    this.#hasSeenStep = false
    for (const nodeId of due) this.#probe(nodeId)
    this.#update()
    this.#logSkew()
  }

  #update(reported?: ConfirmedTime): void {
    const { clock } = this.#ports
    const linked = this.#peersByMachine()
    for (const machine of this.#readings.keys()) if (!linked.has(machine)) this.#readings.delete(machine)
    const beforeMs = clock.wallNow()
    clock.update([...this.#readings.values()], reported)
    if (clock.confirmed !== undefined && Math.abs(clock.wallNow() - beforeMs) > CLOCK_TOLERANCE_MS)
      for (const listener of this.#stepListeners) listener()
    if (!this.#isSynchronized) return
    this.#synchronized?.resolve()
    this.#synchronized = undefined
  }

  #measured(nodeId: NodeId, reported?: ConfirmedTime): void {
    const link = this.#unmeasured.get(nodeId)
    this.#unmeasured.delete(nodeId)
    this.#update(reported)
    if (link !== undefined)
      for (const listener of this.#peerListeners) listener.onPeerUp(link.peer, link.features)
  }

  /** Returns one linked member of each other machine. */
  #peersByMachine(): Map<NodeId, NodeId> {
    const linked = this.#membersElsewhere().filter(([nodeId]) => this.#ports.transport.isUp(nodeId))
    return new Map(linked.map(([nodeId, machine]) => [machine, nodeId]))
  }

  #membersElsewhere(): [member: NodeId, machine: NodeId][] {
    const own = this.#machines.get(this.#nodeId)
    return [...this.#machines].filter(([, machine]) => machine !== own)
  }

  #probe(nodeId: NodeId): void {
    this.#send(nodeId, { type: 'clockProbe', sentAtMs: this.#ports.clock.timeline.now() })
  }

  #send(nodeId: NodeId, frame: ClockFrame): void {
    this.#ports.transport.send(nodeId, 'retained', encodeRetainedFrame(frame))
  }

  #logSkew(): void {
    const { clock, logger } = this.#ports
    const { skew } = clock
    const wasLogged = this.#skewedTicks >= LOGGED_TICKS_MIN
    this.#skewedTicks = skew === undefined ? 0 : this.#skewedTicks + 1
    if (skew === undefined && wasLogged)
      logger.info('the clock of this machine no longer differs from the others', { event: 'clock.recovered' })
    else if (skew !== undefined && this.#skewedTicks === LOGGED_TICKS_MIN)
      logger.warn('the clock of this machine differs from the others; synchronize the clocks (NTP)', {
        event: 'clock.skewed',
        aheadMs: Math.round(skew.aheadMs),
        disputedBy: skew.disputedBy,
      })
  }
}
