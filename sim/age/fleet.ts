/** The clients that last for the whole run: devices that sleep and wake on any node, and their backend. */
import type { Random } from '../../core/ports/random.ts'
import { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { AgingCluster } from './aging-cluster.ts'

export const DEVICES = 12
/** This many of them hardly sleep, so that their sessions migrate far more often than nodes restart. */
const RESTLESS_DEVICES = 8
/** Every device connects in every week. */
const EXPIRY_SECONDS = 40 * 86_400
const AWAKE_MS = 1000
const ASLEEP_MS_MAX = { restless: 1000, others: 20_000 }
const COMMAND_INTERVAL_MS = 2000

export class Fleet {
  readonly history = new History()
  readonly #cluster: AgingCluster
  readonly #random: Random
  readonly #backend: SimClient
  readonly #devices: readonly SimClient[]
  /** Replaced when the devices stop roaming, which ends the pending steps of the previous period. */
  #period = {}

  constructor(cluster: AgingCluster) {
    this.#cluster = cluster
    this.#random = cluster.world.random('fleet')
    const home = cluster.workersFor('backend')[0]?.nodeId
    this.#backend = cluster.client(this.history, { clientId: 'backend', expirySeconds: EXPIRY_SECONDS, home })
    this.#backend.subscribe({ filter: 'up/+', qos: 2, barrier: 'all' })
    this.#devices = Array.from({ length: DEVICES }, (_, i) => {
      const device = cluster.client(this.history, { clientId: `device-${i}`, expirySeconds: EXPIRY_SECONDS })
      device.subscribe({ filter: `down/device-${i}`, qos: 2, barrier: 'all' })
      return device
    })
  }

  get lasting(): readonly SimClient[] {
    return [this.#backend, ...this.#devices]
  }

  get restless(): readonly SimClient[] {
    return this.#devices.slice(0, RESTLESS_DEVICES)
  }

  roam(): void {
    this.#backend.connect()
    for (const device of this.#devices) this.#sleep(device)
    this.#command()
  }

  /** Ends the roaming and the commands, and connects every device. */
  windDown(): void {
    this.#period = {}
    for (const device of this.#devices) device.connect()
  }

  disconnect(): void {
    for (const client of this.lasting) client.disconnect()
  }

  #sleep(device: SimClient): void {
    device.disconnect()
    const asleepMsMax = ASLEEP_MS_MAX[this.restless.includes(device) ? 'restless' : 'others']
    this.#after(this.#random.fraction() * asleepMsMax, () => {
      device.connect()
      this.#after(AWAKE_MS / 2, () => device.publish(`up/${device.profile.clientId}`, this.#anyQos()))
      this.#after(AWAKE_MS, () => this.#sleep(device))
    })
  }

  #command(): void {
    this.#after(COMMAND_INTERVAL_MS, () => {
      this.#backend.publish(`down/device-${this.#random.uint32() % DEVICES}`, this.#anyQos())
      this.#command()
    })
  }

  #anyQos(): 1 | 2 {
    return this.#random.fraction() < 0.5 ? 1 : 2
  }

  #after(delayMs: number, step: () => void): void {
    const period = this.#period
    this.#cluster.world.clock.schedule(delayMs, () => this.#period === period && step())
  }
}
