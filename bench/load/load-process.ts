/**
 * The load generator process. Publishers and subscribers share it, so that send and receive times come from one clock.
 * It exits when its parent does.
 */
import { constants, setPriority } from 'node:os'
import type { DeviceSpec, DeviceTarget, RateResult, Traffic } from '../devices/device-spec.ts'
import type { FleetClient } from '../fleet/fleet-client.ts'
import { serve } from '../helper-process.ts'
import { connectActiveDevices } from '../scale/clients.ts'
import { runBacklog } from './backlog.ts'
import { connectAtOnce, runConnectStorm } from './connect-storm.ts'
import { Devices } from '../devices/devices.ts'
import type { FlowResult, FlowSpec, LoadTarget, LoadTiming } from './flow-spec.ts'
import { Flow } from './flow.ts'
import { IdleClients } from './idle-clients.ts'
import { Spread } from './spread.ts'
import { Takeover } from './takeover.ts'
import { runWork } from './work.ts'

let devices: Devices
let turn: { stop: AbortController; result: Promise<RateResult> }
let running: { flow: Flow; result: Promise<FlowResult> }
let idle = new IdleClients()
let active: FleetClient[] = []
let spread: Spread | undefined

const api = {
  devices: (spec: DeviceSpec, target: DeviceTarget, timing: LoadTiming) =>
    new Devices(spec, target).run(timing),
  'devices-open': (spec: DeviceSpec, target: DeviceTarget) => (devices = new Devices(spec, target)).connect(),
  'neighbours-open': (spec: DeviceSpec, target: DeviceTarget) =>
    (devices = new Devices(spec, target)).connectNeighbours(),
  'devices-turn': (timing: LoadTiming) => devices.saturatedTurn(timing),
  'devices-rate': (traffic: Traffic, timing: LoadTiming) => devices.fixedRateTurn(traffic, timing),
  /** The traffic is measured until `devices-stop`, which also reports a failure. */
  'devices-start': (traffic: Traffic) => {
    const stop = new AbortController()
    turn = { stop, result: devices.fixedRateTurn(traffic, { warmupMs: 0, measureMs: Infinity }, stop.signal) }
    turn.result.catch(() => {})
  },
  'devices-stop': () => {
    turn.stop.abort()
    return turn.result
  },
  'connect-active': async (...args: Parameters<typeof connectActiveDevices>) => {
    active = active.concat(await connectActiveDevices(...args))
  },
  'count-active': () => active.filter(client => client.isOpen).length,
  'lower-priority': () => setPriority(constants.priority.PRIORITY_LOW),
  /** Resolves after the warm-up. The flow is then measured until `flow-stop`. */
  'flow-start': (spec: FlowSpec, target: LoadTarget, warmupMs: number) =>
    new Promise<void>((resolve, reject) => {
      const flow = new Flow(spec, target, { warmupMs, measureMs: Infinity })
      running = { flow, result: flow.run(resolve) }
      running.result.catch(reject)
    }),
  'flow-stop': () => {
    running.flow.stop()
    return running.result
  },
  flow: (...args: ConstructorParameters<typeof Flow>) => new Flow(...args).run(),
  takeover: (...args: ConstructorParameters<typeof Takeover>) => new Takeover(...args).run(),
  spread: (...args: ConstructorParameters<typeof Spread>) => (spread = new Spread(...args)).run(),
  'spread-close': () => spread?.close(),
  'connect-storm': runConnectStorm,
  'connect-at-once': connectAtOnce,
  backlog: runBacklog,
  work: runWork,
  'idle-open': (...args: Parameters<IdleClients['open']>) => (idle = new IdleClients()).open(...args),
  'idle-close': () => idle.close(),
}
export type LoadApi = typeof api
serve(api)
