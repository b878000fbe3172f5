/**
 * Devices that connect with a retained "offline" will and then publish a retained "online" message, and a persistent subscriber to their
 * status. The workload has its own history, which the device status checker reads.
 */
import type { Random } from '../../core/ports/random.ts'
import { lastConnections } from '../checkers/device-status.ts'
import type { ClientProfile } from '../clients/client-profile.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'
import { SETTLE_STEP_MS } from './quiescence.ts'
import { workloadClient } from './workload-client.ts'

export const STATUS_FILTER = 'status/+'
/** Longest wait for outstanding wills in a settled cluster. It covers a keep-alive timeout and a retry by the leader. */
const WILL_WAIT_MS = 90_000
/** Shorter than a client's reconnect delay. */
const POLL_MS = 100

const SESSIONS: Readonly<Record<string, Partial<ClientProfile>>> = {
  clean: { cleanStart: true, expirySeconds: 0, willDelaySeconds: 0 },
  'clean-v4': { version: 4, cleanStart: true, expirySeconds: 0, willDelaySeconds: 0 },
  persistent: { willDelaySeconds: 0 },
  delayed: { willDelaySeconds: 5 },
  expiring: { expirySeconds: 3, willDelaySeconds: 10 },
  // Each Clean Start ends a persistent session, which makes its will due.
  replacing: { cleanStart: true, willDelaySeconds: 5 },
}

export class StatusWorkload {
  readonly history = new History()
  readonly lasting: SimClient[] = []
  readonly #world: World
  readonly #random: Random
  readonly #isRoaming: boolean
  #isOver = false

  constructor(world: World, isRoaming: boolean) {
    this.#world = world
    this.#isRoaming = isRoaming
    this.#random = world.random('device status')
  }

  start(): void {
    const watcher = this.#connect('status-watch', {})
    watcher.subscribe({ filter: STATUS_FILTER, qos: 2, barrier: 'all' })
    this.lasting.push(watcher)
    for (const [session, profile] of Object.entries(SESSIONS)) {
      const device = (behaviour: string): SimClient => {
        const clientId = `${behaviour}-${session}`
        return this.#connect(clientId, { ...profile, statusTopic: `status/${clientId}` })
      }
      const flapping = device('flapping')
      this.lasting.push(device('steady'), flapping)
      this.#dropNext(flapping)
      this.#leaveLater(device('leaving'))
      this.#neverReconnect(device('single'))
    }
  }

  windDown(): void {
    this.#isOver = true
    for (const client of this.lasting) client.connect()
  }

  /** A cluster can settle before a late will, which may correct a status or falsify it. */
  async waitForWills(): Promise<void> {
    for (let waitedMs = 0; waitedMs < WILL_WAIT_MS && this.#isWillOutstanding(); waitedMs += SETTLE_STEP_MS)
      await this.#world.clock.advance(SETTLE_STEP_MS)
  }

  #isWillOutstanding(): boolean {
    const delivered = new Set(this.history.deliveries.map(({ payload }) => payload))
    const last = lastConnections(this.history)
    return this.history.connections.some(connection => {
      const { will, reasonCode, closedMs, cleanStart } = connection
      if (will === undefined || reasonCode !== 0 || closedMs === undefined) return false
      const mayBeCancelled = will.delaySeconds > 0 && !cleanStart && last.get(will.topic) !== connection
      return !mayBeCancelled && !delivered.has(will.payload)
    })
  }

  /** Drops the connection repeatedly. Half of the time the device returns at once, and otherwise before or after its will delay. */
  #dropNext(device: SimClient): void {
    const { clock } = this.#world
    clock.schedule(3000 + this.#random.fraction() * 20_000, () => {
      if (this.#isOver) return
      device.dropConnection(false)
      clock.schedule(this.#random.fraction() < 0.5 ? 0 : this.#random.fraction() * 8000, () => {
        device.connect()
        this.#dropNext(device)
      })
    })
  }

  #leaveLater(device: SimClient): void {
    this.#world.clock.schedule(6000 + this.#random.fraction() * 60_000, () => {
      if (!this.#isOver) device.dropConnection(false)
    })
  }

  /** The device stays until a fault ends its first connection. */
  #neverReconnect(device: SimClient): void {
    const poll = this.#world.clock.repeat(POLL_MS, () => {
      if (!device.isConnected) return
      device.disableReconnect()
      poll.cancel()
    })
  }

  #connect(clientId: string, profile: Partial<ClientProfile>): SimClient {
    const { clock } = this.#world
    const nodeIds = this.#world.workersFor(clientId)
    const home = this.#isRoaming ? undefined : nodeIds[this.#random.uint32() % nodeIds.length]
    const client = workloadClient(this.#world, this.history, clientId, { home, ...profile })
    clock.schedule(this.#random.fraction() * 3000, () => client.connect())
    return client
  }
}
