/**
 * Drains a node during a critical shortage of disk or heap, and ends that drain when the shortage is over (PROTOCOL 1.9).
 *
 * Invariants: the node refuses clients only while another machine can take them, and a drain that an operator or a shutdown has requested
 * is never changed or cancelled.
 */
import type { NodeId } from '../../../core/ids.ts'
import { gauge } from '../../../core/metric-builders.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import { machineOf, type Member, type MemberDescription } from '../../../core/ports/membership.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { Drain } from './drain.ts'
import type { BrokerPorts } from '../broker-ports.ts'

interface HandoverPorts extends Pick<BrokerPorts, 'clock' | 'logger' | 'room'> {
  readonly drain: Pick<Drain, 'start' | 'cancel' | 'status' | 'isHandover'>
  /** The members that can take this node's clients and sessions now. */
  readonly targets: () => readonly NodeId[]
  /** Updates this node's member record. */
  readonly describe: (change: Partial<MemberDescription>) => void
}

const CHECK_INTERVAL_MS = 500
/** Long enough for a garbage collection or a compaction to end the shortage, and for nodes that fill up together to learn of each other. */
const START_AFTER_MS = 5000
/** Applies while the node is depleted, because forwards then wait. */
const URGENT_START_AFTER_MS = 2000
const RECOVERED_AFTER_MS = 5000
const NO_TARGET_MS_MAX = 2000
/** Pause after a handover that ended during the shortage, because each attempt disconnects the clients. */
const RETRY_AFTER_MS = 30_000
const DISCONNECT_WITHIN_SECONDS = 60
const RATE_PER_SECOND_MIN = 100

export class ShortageHandover {
  readonly #ports: HandoverPorts
  #timer: Timer | undefined
  #reportHealth: (() => void) | undefined
  #reported = [false, false, false].join()
  /** How long each condition has held. Checks are counted, so that a pause of this process does not count. */
  readonly #heldMs = { critical: 0, recovered: 0, noTarget: 0 }
  #notBeforeMs = -Infinity
  #hasLoggedNoTarget = false
  #isFullWithoutTarget = false

  constructor(ports: HandoverPorts) {
    this.#ports = ports
  }

  /** Call when the node begins to serve. `reportHealth` publishes `Member.health`, which also covers a stalled disk. */
  start(reportHealth: () => void): void {
    this.#reportHealth = reportHealth
    this.#report()
    this.#timer = this.#ports.clock.repeat(CHECK_INTERVAL_MS, () => this.#check())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** True during a critical shortage in which no other node can take the sessions. */
  get isUnavailable(): boolean {
    return this.#isFullWithoutTarget && this.#ports.room.isCritical
  }

  get metric(): Metric {
    return gauge(
      'storage_handover',
      '1 while this node refuses clients and migrates its sessions because of a critical shortage of disk or heap.',
      () => Number(this.#ports.drain.isHandover),
    )
  }

  #check(): void {
    const { room, drain, targets } = this.#ports
    const { isFull, isCritical } = room
    const held = this.#heldMs
    this.#report()
    held.critical = isCritical ? held.critical + CHECK_INTERVAL_MS : 0
    held.recovered = isFull ? 0 : held.recovered + CHECK_INTERVAL_MS
    held.noTarget = drain.isHandover && targets().length === 0 ? held.noTarget + CHECK_INTERVAL_MS : 0
    this.#isFullWithoutTarget = isFull && targets().length === 0
    if (!isFull) this.#hasLoggedNoTarget = false
    if (drain.isHandover) this.#endIfDue()
    else if (held.critical >= (room.isDepleted ? URGENT_START_AFTER_MS : START_AFTER_MS)) this.#begin()
  }

  /** Publishes a change of level at once. The figures in `health` change all the time, and follow with the load reports. */
  #report(): void {
    const { room, describe } = this.#ports
    const { isFull, lacksHeadroom, isDiskDepleted } = room
    const levels = [isFull, lacksHeadroom, isDiskDepleted].join()
    if (levels === this.#reported) return
    this.#reported = levels
    this.#reportHealth?.()
    describe({ lacksHeadroom, isDiskDepleted })
  }

  #begin(): void {
    const { clock, logger, room, drain } = this.#ports
    const { state, connections } = drain.status()
    if (state !== 'idle' || clock.now() < this.#notBeforeMs) return
    const ratePerSecond = Math.max(RATE_PER_SECOND_MIN, Math.ceil(connections / DISCONNECT_WITHIN_SECONDS))
    const { shortage } = room
    const disconnectByMs = clock.now() + DISCONNECT_WITHIN_SECONDS * 1000
    if (drain.start({ ratePerSecond, disconnectByMs, isForced: false }, 'shortage').isStarted) {
      this.#notBeforeMs = clock.now() + RETRY_AFTER_MS
      logger.warn(
        'critical shortage: moving clients and sessions to other nodes until there is space again',
        {
          event: 'storage.handover-started',
          shortage,
        },
      )
    } else if (!this.#hasLoggedNoTarget) {
      this.#hasLoggedNoTarget = true
      logger.warn(
        'critical shortage, but no other node can take the sessions: this node keeps serving them',
        {
          event: 'storage.handover-unavailable',
          shortage,
        },
      )
    }
  }

  #endIfDue(): void {
    const { clock, logger, drain } = this.#ports
    const isRecovered = this.#heldMs.recovered >= RECOVERED_AFTER_MS
    // Renewed at every check, so that the pause also follows a cancellation by an operator.
    this.#notBeforeMs = isRecovered ? -Infinity : clock.now() + RETRY_AFTER_MS
    if (!isRecovered && this.#heldMs.noTarget < NO_TARGET_MS_MAX) return
    logger.info('handover ended: accepting clients again', {
      event: 'storage.handover-ended',
      reason: isRecovered ? 'the shortage is over' : 'no other node can take the sessions',
    })
    drain.cancel()
  }
}

/** Keeps the candidates whose whole node is ready and has headroom, because a load balancer chooses nodes, not workers. */
export function withHealthyNode(candidates: readonly NodeId[], members: readonly Member[]): NodeId[] {
  const workers = members.filter(({ promotedReplica }) => promotedReplica === undefined)
  const isUnfit = ({ state, health, lacksHeadroom }: Member): boolean =>
    state !== 'ready' || health !== undefined || lacksHeadroom === true
  const unfit = new Set(workers.filter(isUnfit).map(machineOf))
  const fit = new Set(workers.filter(worker => !unfit.has(machineOf(worker))).map(({ nodeId }) => nodeId))
  return candidates.filter(nodeId => fit.has(nodeId))
}
