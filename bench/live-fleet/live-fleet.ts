/** A fleet of devices in helper processes, with its backend. */
import { setTimeout as sleep } from 'node:timers/promises'
import { openFilesMax } from '../../src/listeners/open-files.ts'
import { totals } from '../../src/schemas/admin/common-schemas.ts'
import { type Helper, startHelper } from '../helper-process.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import { sum } from '../report/statistics.ts'
import { ensure } from '../scale/clients.ts'
import type { RunContext } from '../scenarios/scenario.ts'
import type { Scope } from '../scope.ts'
import { siblingScript } from '../sibling-script.ts'
import { Backend } from './backend.ts'
import type { DevicesApi } from './devices-process.ts'
import type { DeviceCounts, Interruption } from './live-devices.ts'

const DEVICES_PER_PROCESS_MAX = 18_000
const SAMPLE_INTERVAL_MS = 250
const PROGRESS_INTERVAL_SECONDS = 5
/** A run fails if no further device comes online for this long. */
const STALL_SECONDS = 180
/** An acknowledged message counts as lost if it has not arrived after this long. */
const DELIVERY_TIMEOUT_MS = 60_000

type FleetScope = Scope & Pick<RunContext, 'progress'>

interface FleetSpec {
  devices: number
  cleanSession: boolean
  brokers: readonly SocketOptions[]
  /** Devices that make their first connection at the same time. */
  concurrent: number
  /** The brokers that the backend first connects to. Without them, there is no backend. */
  backendBrokers: readonly SocketOptions[] | undefined
}

interface Sample extends DeviceCounts {
  seconds: number
}

export class LiveFleet {
  readonly #scope: FleetScope
  readonly #spec: FleetSpec
  readonly #generators: readonly Helper<DevicesApi>[]
  readonly #backend: Backend | undefined

  constructor(scope: FleetScope, spec: FleetSpec) {
    this.#scope = scope
    this.#spec = spec
    const script = siblingScript(import.meta.url, './devices-process')
    const length = Math.ceil(spec.devices / Math.min(DEVICES_PER_PROCESS_MAX, 0.9 * openFilesMax()))
    this.#generators = Array.from({ length }, () => startHelper<DevicesApi>(scope, 'unpinned', script, [], 0))
    this.#backend = spec.backendBrokers && scope.own(new Backend(spec.backendBrokers))
  }

  get backendDisconnects(): number {
    return this.#backend?.disconnects ?? 0
  }

  /**
   * Connects the backend and then every device, and returns the seconds that the devices took. `settle` gives new subscriptions time to
   * reach all nodes, so that every acknowledged message must be delivered.
   */
  async connect(settle: () => Promise<void>): Promise<number> {
    const { devices, brokers, cleanSession } = this.#spec
    if (this.#backend !== undefined) {
      await this.#backend.connect()
      await settle()
    }
    const concurrent = Math.ceil(this.#spec.concurrent / this.#generators.length)
    const firstOf = (index: number) => Math.floor((index * devices) / this.#generators.length)
    await this.#each((generator, index) => {
      const first = firstOf(index)
      return generator.call('start', {
        first,
        count: firstOf(index + 1) - first,
        brokers,
        cleanSession,
        concurrent,
      })
    })
    const samples = await this.#untilOnline('connecting', performance.now(), () => true)
    await settle()
    void this.#backend?.sendCommands(devices)
    return samples.at(-1)!.seconds
  }

  /** Begins an event, and resolves once `action` has ended and every device is online. */
  async interrupt(
    interruption: Interruption,
    action?: () => Promise<void>,
  ): Promise<{ interrupted: number; samples: Sample[] }> {
    if (this.#backend !== undefined) this.#backend.brokers = interruption.brokers
    const startedAtMs = performance.now()
    const interrupted = sum(await this.#each(generator => generator.call('interrupt', interruption)))
    const first = { ...(await this.#counts()), seconds: 0 }
    let isActing = action !== undefined
    const [samples] = await Promise.all([
      this.#untilOnline('returning', startedAtMs, ({ returned }) => returned >= interrupted && !isActing),
      action?.().finally(() => (isActing = false)),
    ])
    return { interrupted, samples: [first, ...samples] }
  }

  /** What the devices have experienced since the last event began. */
  async tally(): Promise<DeviceCounts & { outagesMs: number[] }> {
    const outagesMs = (await this.#each(generator => generator.call('outagesMs'))).flat()
    return { ...(await this.#counts()), outagesMs }
  }

  /** Waits for every status, and for the messages that have been acknowledged so far. Describes those that do not arrive. */
  async losses(): Promise<string[]> {
    const backend = this.#backend
    if (backend === undefined) return []
    const { devices, cleanSession } = this.#spec
    const reports = (await this.#each(generator => generator.call('acknowledgedReports'))).flat()
    const commands = cleanSession ? [] : [...backend.acknowledgedCommands]
    this.#scope.progress(`checking the delivery of ${reports.length} reports and ${commands.length} commands`)
    const deadlineMs = performance.now() + DELIVERY_TIMEOUT_MS
    for (;;) {
      const received = new Set((await this.#each(generator => generator.call('receivedCommands'))).flat())
      const missing = Object.entries({
        'devices are not online for the backend': devices - backend.online.size,
        'acknowledged reports are lost': reports.filter(id => !backend.receivedReports.has(id)).length,
        'acknowledged commands are lost': commands.filter(number => !received.has(number)).length,
      }).filter(([, count]) => count > 0)
      if (missing.length === 0 || performance.now() > deadlineMs)
        return missing.map(([what, count]) => `${count} ${what}`)
      await sleep(SAMPLE_INTERVAL_MS, undefined, { signal: this.#scope.signal })
    }
  }

  async #untilOnline(
    phase: string,
    startedAtMs: number,
    mayEnd: (counts: DeviceCounts) => boolean,
  ): Promise<Sample[]> {
    const { progress, signal } = this.#scope
    const { devices } = this.#spec
    const samples: Sample[] = []
    let best = { returned: 0, seconds: 0 }
    let reportedSeconds = 0
    for (;;) {
      await sleep(SAMPLE_INTERVAL_MS, undefined, { signal })
      const counts = await this.#counts()
      const { online, returned, attempts } = counts
      const seconds = Math.round(performance.now() - startedAtMs) / 1000
      samples.push({ ...counts, seconds })
      if (returned > best.returned) best = { returned, seconds }
      const state = `${phase}: ${online} of ${devices} devices online after ${seconds.toFixed(0)} s and ${attempts} attempts`
      ensure(seconds - best.seconds < STALL_SECONDS, `no progress for ${STALL_SECONDS} s while ${state}`)
      const isDone = online === devices && mayEnd(counts)
      if (isDone || seconds - reportedSeconds >= PROGRESS_INTERVAL_SECONDS) {
        reportedSeconds = seconds
        progress(state)
      }
      if (isDone) return samples
    }
  }

  async #counts(): Promise<DeviceCounts> {
    const counts = await this.#each(generator => generator.call('counts'))
    return totals(counts, 'online', 'attempts', 'timeouts', 'disconnects', 'disconnectedTwice', 'returned')
  }

  #each<T>(call: (generator: Helper<DevicesApi>, index: number) => Promise<T>): Promise<T[]> {
    return Promise.all(this.#generators.map(call))
  }
}
