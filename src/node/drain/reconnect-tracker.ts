/**
 * Follows the clients that a drain or a rebalance has disconnected, and says how many more may be disconnected (PROTOCOL 5.9).
 *
 * A persistent session shows its client's return by migrating. A clean session ends with its connection, so the ownership records of a
 * sample are polled instead. Neither needs support from the other members.
 */
import type { ClientId } from '../../../core/ids.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { ClientDirectory } from '../../mqtt/connection/client-directory.ts'
import type { ClusterProbes } from './cluster-probes.ts'
import { ReconnectWindow } from './reconnect-window.ts'

interface ReconnectPorts {
  readonly clock: Clock
  /** The number of workers of this member's node. */
  readonly workerCount: number
  readonly clients: Pick<ClientDirectory, 'stateOf'>
  readonly probes: Pick<ClusterProbes, 'ownedElsewhere' | 'arePeersSlow'>
}

interface Outage {
  readonly sinceMs: number
  /** See `Reconnect`. */
  readonly load: number
  weight: number
  /** Monotonic time at which to read the ownership record next; undefined for a persistent session. */
  lookupAtMs: number | undefined
  /** The client no longer occupies the window, but its return is still measured. */
  isOverdue: boolean
}

const TICK_MS = 100
/** A client that has not returned after this long is forgotten. */
const TRACKED_MS = 45_000
/** Slow peers may be the reason why clients have not returned, so those keep their places for longer. */
const OVERDUE_WITH_SLOW_PEERS_MS = 10_000
const CLEAN_SAMPLES_PER_WINDOW = 150
/** Fits into one transaction. */
const LOOKUPS_PER_TICK_MAX = 100
/** The interval between lookups, as a fraction of the time that the client has been disconnected. */
const LOOKUP_BACKOFF = 0.2

export class ReconnectTracker {
  readonly #ports: ReconnectPorts
  readonly #outages = new Map<ClientId, Outage>()
  #window: ReconnectWindow
  #tick: Timer | undefined
  /** The number of disconnected clients that have not returned and are not overdue. */
  reconnecting = 0
  /** Monotonic time at which a disconnected client was last reconnecting, or its session moved. */
  activeAtMs = -Infinity
  #isLookingUp = false
  #arePeersSlow = false

  constructor(ports: ReconnectPorts) {
    this.#ports = ports
    this.#window = new ReconnectWindow(ports.workerCount)
  }

  /** The number of clients that may be disconnected now. */
  get available(): number {
    return Math.max(0, this.#window.size - this.reconnecting)
  }

  /** Time since the client was disconnected; undefined if it has returned, or was not disconnected recently. */
  outageMs(clientId: ClientId): number | undefined {
    const outage = this.#outages.get(clientId)
    return outage && this.#ports.clock.now() - outage.sinceMs
  }

  /** True if a client that was disconnected within the last `withinMs` has not returned for its persistent session. */
  hasWaitingSession(withinMs: number): boolean {
    const earliestMs = this.#ports.clock.now() - withinMs
    return [...this.#outages.values()].some(
      ({ sinceMs, lookupAtMs }) => lookupAtMs === undefined && sinceMs > earliestMs,
    )
  }

  /** True if the client has not returned and is not overdue. */
  expects(clientId: ClientId): boolean {
    return this.#outages.get(clientId)?.isOverdue === false
  }

  /** Call before a session migrates without its client, which would look like a return. */
  forget(clientId: ClientId): void {
    const outage = this.#outages.get(clientId)
    if (outage === undefined) return
    this.activeAtMs = this.#ports.clock.now()
    if (!outage.isOverdue) this.reconnecting -= outage.weight
    this.#outages.delete(clientId)
  }

  /** Call right after disconnecting the clients. */
  add(clientIds: readonly ClientId[]): void {
    if (clientIds.length === 0) return
    const { clock, clients } = this.#ports
    const sinceMs = (this.activeAtMs = clock.now())
    this.#tick ??= clock.repeat(TICK_MS, () => this.#check())
    let sample: Outage | undefined
    for (const clientId of clientIds) {
      this.#noteReturn(clientId) // it may have returned to this member since the last check
      const load = this.reconnecting++
      const isClean = clients.stateOf(clientId) === 'gone'
      if (isClean && sample !== undefined && sample.weight < load / CLEAN_SAMPLES_PER_WINDOW) {
        sample.weight++
        continue
      }
      const outage = {
        sinceMs,
        load,
        weight: 1,
        lookupAtMs: isClean ? sinceMs : undefined,
        isOverdue: false,
      }
      this.#outages.set(clientId, outage)
      if (isClean) sample = outage
    }
  }

  /** Forgets all clients and measurements. */
  reset(): void {
    this.#tick?.cancel()
    this.#tick = undefined
    this.#outages.clear()
    this.reconnecting = 0
    this.#window = new ReconnectWindow(this.#ports.workerCount)
  }

  #check(): void {
    const { clock, clients, probes } = this.#ports
    const nowMs = clock.now()
    if (this.reconnecting > 0) this.activeAtMs = nowMs
    if (nowMs - this.activeAtMs > TRACKED_MS) return this.reset()
    if (this.#outages.size === 0) return
    this.#arePeersSlow = probes.arePeersSlow()
    const overdueAfterMs = Math.max(
      this.#window.overdueAfterMs,
      this.#arePeersSlow ? OVERDUE_WITH_SLOW_PEERS_MS : 0,
    )
    for (const [clientId, outage] of this.#outages) {
      const state = clients.stateOf(clientId)
      const hasMigrated = state === 'gone' && outage.lookupAtMs === undefined
      const outageMs = nowMs - outage.sinceMs
      if (hasMigrated || state === 'connected') this.#noteReturn(clientId)
      else if (outageMs >= Math.min(overdueAfterMs, TRACKED_MS)) this.#noteOverdue(outage)
      if (outageMs >= TRACKED_MS) this.#outages.delete(clientId)
    }
    if (!this.#isLookingUp) void this.#lookUp(nowMs)
  }

  async #lookUp(nowMs: number): Promise<void> {
    const due = [...this.#outages]
      .filter(([, { lookupAtMs = Infinity }]) => lookupAtMs <= nowMs)
      .sort(([, a], [, b]) => (a.lookupAtMs ?? 0) - (b.lookupAtMs ?? 0))
      .slice(0, LOOKUPS_PER_TICK_MAX)
    if (due.length === 0) return
    for (const [, outage] of due) outage.lookupAtMs = nowMs + (nowMs - outage.sinceMs) * LOOKUP_BACKOFF
    this.#isLookingUp = true
    const returned = await this.#ports.probes.ownedElsewhere(due.map(([clientId]) => clientId))
    this.#isLookingUp = false
    for (const clientId of returned) this.#noteReturn(clientId)
  }

  #noteOverdue(outage: Outage): void {
    if (outage.isOverdue) return
    outage.isOverdue = true
    this.reconnecting -= outage.weight
    this.#window.noteOverdue(outage.weight)
  }

  #noteReturn(clientId: ClientId): void {
    const outage = this.#outages.get(clientId)
    if (outage === undefined) return
    const { sinceMs, load, weight } = outage
    this.forget(clientId)
    this.#window.noteReturn({ outageMs: this.#ports.clock.now() - sinceMs, load, weight }, this.#arePeersSlow)
  }
}
