/**
 * The load generator process. Publishers and subscribers share it, so that send and receive times come from one clock.
 * It exits when its parent does.
 */
import type { DeviceSpec, DeviceTarget } from '../devices/device-spec.ts'
import { serve } from '../helper-process.ts'
import { runBacklog } from './backlog.ts'
import { runConnectStorm } from './connect-storm.ts'
import { Devices } from '../devices/devices.ts'
import type { LoadTiming } from './flow-spec.ts'
import { Flow } from './flow.ts'
import { IdleClients } from './idle-clients.ts'
import { Spread } from './spread.ts'
import { Takeover } from './takeover.ts'
import { runWork } from './work.ts'

let idle = new IdleClients()
let spread: Spread | undefined

const api = {
  devices: (spec: DeviceSpec, target: DeviceTarget, timing: LoadTiming) =>
    new Devices(spec, target).run(timing),
  flow: (...args: ConstructorParameters<typeof Flow>) => new Flow(...args).run(),
  takeover: (...args: ConstructorParameters<typeof Takeover>) => new Takeover(...args).run(),
  spread: (...args: ConstructorParameters<typeof Spread>) => (spread = new Spread(...args)).run(),
  'spread-close': () => spread?.close(),
  'connect-storm': runConnectStorm,
  backlog: runBacklog,
  work: runWork,
  'idle-open': (...args: Parameters<IdleClients['open']>) => (idle = new IdleClients()).open(...args),
  'idle-close': () => idle.close(),
}
export type LoadApi = typeof api
serve(api)
