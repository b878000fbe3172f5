/** Admission control for handshakes, CONNECTs and closes; see "Admission control" in docs/design/DECISIONS.md. */
import {
  OVERLOAD_WAIT_MS,
  type Admission,
  type Applicant,
  type ConnectingClient,
} from '../../../core/ports/admission.ts'
import type { Clock, LoopClock } from '../../../core/ports/clock.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { AcceptBacklog } from './accept-backlog.ts'
import { AdmissionQueues, DELAYED_WAIT_MS } from './admission-queues.ts'
import { ConnectWindow } from './connect-window.ts'

/** With fewer, a turn's fixed costs and the attempts that time out would take most of the CPU time. */
const STARTS_PER_TURN_MIN = 16
/** Applies instead after a turn of `STALLED_TURN_MS`, which endangers the lease. */
const STALLED_STARTS_PER_TURN_MIN = 2
const STALLED_TURN_MS = 500
const STARTS_PER_TURN_MAX = 128
/** A longer turn halves the starts per turn. Most of a client's cost, such as its subscriptions, arises in the turns after its start. */
const LONG_TURN_MS = 100
/** The time in each turn for starting queued work. */
const SLICE_MS = 10
const CLOSES_PER_TURN = 128
/** This many lost connections in one turn are a wave. Its next turn can be seconds away, because it first reads all the resets. */
const WAVE_CLOSES_MIN = 32
const WAVE_MS = 2000
/** For this long after a stall or an old backlog, all new work is queued, because its clients may have left. */
const RECOVERY_MS = 500
/** Applies while progress depends on another thread or process. */
const POLL_INTERVAL_MS = 1
const WARNING_INTERVAL_MS = 60_000

interface AdmissionPorts {
  readonly clock: LoopClock & Pick<Clock, 'defer' | 'schedule'>
  readonly logger: Logger
}

export class AdmissionControl implements Admission {
  readonly #clock: AdmissionPorts['clock']
  readonly #logger: Logger
  readonly #window: ConnectWindow
  readonly #backlog = new AcceptBacklog()
  readonly #queues = new AdmissionQueues(applicant => this.#forget(applicant))
  /** This turn's applicants. They start after the next poll for I/O at the earliest, which reveals a close that follows their input. */
  readonly #arrivals: { readonly queueKey: unknown; readonly applicant: Applicant }[] = []
  readonly #connectsById = new Map<string, WaitingConnect>()
  readonly #closes: (() => void)[] = []
  /** The client whose CONNECT is being retried. */
  #resuming: ConnectingClient | undefined
  #startsPerTurn = STARTS_PER_TURN_MAX
  #startsInTurn = 0
  #closesInTurn = 0
  /** Undefined unless `#endTurn` is scheduled. */
  #turnStartMs: number | undefined
  #sliceStartMs: number | undefined
  /** When connections were last seen to wait for `OVERLOAD_WAIT_MS` in the kernel or in the primary process. */
  #backloggedAtMs = -Infinity
  #stalledAtMs = -Infinity
  #waveAtMs = -Infinity
  #warnedAtMs = -Infinity
  /** The longest wait in the queues, as of the latest turn's end. */
  #waitMs = 0

  constructor({ clock, logger }: AdmissionPorts) {
    this.#clock = clock
    this.#logger = logger
    this.#window = new ConnectWindow(clock)
  }

  get isOverloaded(): boolean {
    return this.#waitMs >= OVERLOAD_WAIT_MS || this.#clock.now() - this.#backloggedAtMs < RECOVERY_MS
  }

  get isBusy(): boolean {
    return this.isOverloaded || this.#clock.now() - this.#waveAtMs < WAVE_MS
  }

  get waitingCount(): number {
    return this.#arrivals.length + this.#queues.size
  }

  get delayedCount(): number {
    return this.#queues.delayedCount
  }

  /** Reports that the event loop was blocked for so long that clients may have given up. */
  noteStall(): void {
    this.#stalledAtMs = this.#clock.now()
  }

  noteAccepted(socketCount: number): void {
    this.#backlog.noteAccepted(socketCount)
    this.#watchTurn()
  }

  noteHandedOver(backlogMs: number): void {
    if (backlogMs >= OVERLOAD_WAIT_MS) this.#backloggedAtMs = this.#clock.now()
  }

  admitsHandshake(): boolean {
    return this.#tryStart()
  }

  enqueue(queueKey: unknown, applicant: Applicant): void {
    this.#arrivals.push({ queueKey, applicant })
    this.#watchTurn()
  }

  admitsConnect(client: ConnectingClient, clientId: string, mayWait: boolean): boolean {
    if (client === this.#resuming) return true
    const earlier = this.#connectsById.get(clientId)
    if (earlier?.client === client) {
      if (mayWait) return false
      earlier.client = undefined
    }
    // If the earlier CONNECT started second, it would take over the client's newer connection.
    if (earlier?.hasLeft() === false) earlier.start()
    if (this.#tryStart() || !mayWait) {
      this.#window.add(client)
      this.#watchTurn()
      return true
    }
    const waiting = new WaitingConnect(client, clientId, this.#resume)
    if (clientId !== '') this.#connectsById.set(clientId, waiting)
    this.enqueue(client.stream.localPort, waiting)
    return false
  }

  paceClose(close: () => void): void {
    this.#watchTurn()
    if (this.#closesInTurn + this.#closes.length >= WAVE_CLOSES_MIN) this.#waveAtMs = this.#clock.now()
    if (this.#closes.length === 0 && this.#closesInTurn++ < CLOSES_PER_TURN) close()
    else this.#closes.push(close)
  }

  #tryStart(): boolean {
    if (this.#waitMs >= DELAYED_WAIT_MS) return false
    if (this.#window.isFull || this.#startsInTurn >= this.#startsPerTurn) return false
    const nowMs = this.#clock.now()
    if (nowMs - (this.#turnStartMs ?? nowMs) > LONG_TURN_MS) return false
    if (nowMs - Math.max(this.#stalledAtMs, this.#backloggedAtMs) < RECOVERY_MS) return false
    this.#startsInTurn++
    this.#watchTurn()
    return true
  }

  readonly #resume = (client: ConnectingClient): void => {
    this.#window.add(client)
    this.#resuming = client
    client.continueReading()
    this.#resuming = undefined
  }

  #forget(applicant: Applicant): void {
    if (applicant instanceof WaitingConnect && this.#connectsById.get(applicant.clientId) === applicant)
      this.#connectsById.delete(applicant.clientId)
  }

  #watchTurn(): void {
    if (this.#turnStartMs !== undefined) return
    this.#turnStartMs = this.#clock.now()
    this.#clock.defer(this.#endTurn)
  }

  readonly #endTurn = (): void => {
    const nowMs = this.#clock.now()
    this.#adaptStartsPerTurn(nowMs - (this.#turnStartMs ?? nowMs))
    this.#sliceStartMs = undefined
    this.#turnStartMs = nowMs
    this.#startsInTurn = this.#closesInTurn = 0
    for (const close of this.#closes.splice(0, CLOSES_PER_TURN)) close()
    this.#window.prune(nowMs)
    this.#queues.prune(nowMs)
    for (const { queueKey, applicant } of this.#arrivals.splice(0))
      this.#queues.add(queueKey, applicant, nowMs)
    const hasAccepted = this.#backlog.endTurn(nowMs)
    this.#assessLoad(nowMs)
    const hasSlice = this.#scheduleSlice()
    // The turn after an accept is measured too, because it reads the connection's first input.
    if (hasSlice || hasAccepted || this.#closes.length > 0) this.#clock.defer(this.#endTurn)
    else if (this.#queues.size === 0) this.#turnStartMs = undefined
    else this.#clock.schedule(POLL_INTERVAL_MS, this.#endTurn)
  }

  #adaptStartsPerTurn(turnMs: number): void {
    const startsMin = turnMs > STALLED_TURN_MS ? STALLED_STARTS_PER_TURN_MIN : STARTS_PER_TURN_MIN
    if (turnMs > LONG_TURN_MS)
      this.#startsPerTurn = Math.max(
        Math.min(startsMin, this.#startsPerTurn),
        Math.floor(this.#startsPerTurn / 2),
      )
    else if (this.#startsInTurn >= this.#startsPerTurn || this.#startsPerTurn < startsMin)
      this.#startsPerTurn = Math.min(STARTS_PER_TURN_MAX, this.#startsPerTurn + 1)
    this.#window.resize(this.#startsPerTurn)
  }

  #assessLoad(nowMs: number): void {
    this.#waitMs = this.#queues.longestWaitMs(nowMs)
    if (this.#backlog.ageMs >= OVERLOAD_WAIT_MS) this.#backloggedAtMs = nowMs
    if (!this.isOverloaded || nowMs - this.#warnedAtMs < WARNING_INTERVAL_MS) return
    this.#warnedAtMs = nowMs
    this.#logger.warn('the node is overloaded and delays new connections; give it more CPU, or add nodes', {
      event: 'node.overloaded',
      waiting: this.#queues.size,
    })
  }

  /** Returns false if the next turn starts no queued work. */
  #scheduleSlice(): boolean {
    if (this.#queues.size === 0 || this.#window.isFull || !this.#queues.hasStartable) return false
    // One task each, because Node's TLS processes a ClientHello only after the task that passed it on.
    for (let left = Math.min(this.#startsPerTurn, this.#queues.size); left > 0; left--)
      this.#clock.defer(this.#startNext)
    return true
  }

  readonly #startNext = (): void => {
    const nowMs = this.#clock.now()
    this.#sliceStartMs ??= nowMs
    if (nowMs - this.#sliceStartMs >= SLICE_MS || this.#window.isFull) return
    const applicant = this.#queues.take(nowMs)
    if (applicant === undefined) return
    this.#startsInTurn++
    applicant.start()
  }
}

class WaitingConnect implements Applicant {
  /** Undefined once the CONNECT has started. */
  client: ConnectingClient | undefined
  readonly clientId: string
  readonly #resume: (client: ConnectingClient) => void

  constructor(client: ConnectingClient, clientId: string, resume: (client: ConnectingClient) => void) {
    this.client = client
    this.clientId = clientId
    this.#resume = resume
  }

  /** Also true if the CONNECT has started out of turn. */
  hasLeft(): boolean {
    return this.client?.state !== 'new'
  }

  start(): void {
    const { client } = this
    this.client = undefined
    if (client !== undefined) this.#resume(client)
  }

  reject(detail: string): void {
    this.client?.abort('unavailable', detail)
  }
}
