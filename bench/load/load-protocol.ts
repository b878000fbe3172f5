import type { BacklogResult, BacklogSpec } from './backlog.ts'
import type { ConnectStormResult, ConnectStormSpec } from './connect-storm.ts'
import type { DeviceResult, DeviceSpec, DeviceTarget } from '../devices/device-spec.ts'
import type { FlowResult, FlowSpec, LoadTarget, LoadTiming } from './flow-spec.ts'
import type { IdleClientsSpec } from './idle-clients.ts'
import type { SpreadResult, SpreadSpec, SpreadTarget } from './spread-spec.ts'
import type { TakeoverResult, TakeoverSpec, TakeoverTarget } from './takeover-spec.ts'
import type { WorkResult, WorkSpec } from './work.ts'

/** Requests from the bench to its load process, sent one at a time over IPC. */
export type LoadRequest =
  | { kind: 'devices'; spec: DeviceSpec; target: DeviceTarget; timing: LoadTiming }
  | { kind: 'flow'; spec: FlowSpec; target: LoadTarget; timing: LoadTiming }
  | { kind: 'connect-storm'; spec: ConnectStormSpec; target: LoadTarget; timing: LoadTiming }
  | { kind: 'spread'; spec: SpreadSpec; target: SpreadTarget; timing: LoadTiming }
  | { kind: 'spread-close' }
  | { kind: 'takeover'; spec: TakeoverSpec; target: TakeoverTarget; timing: LoadTiming }
  | { kind: 'backlog'; spec: BacklogSpec; target: LoadTarget }
  | { kind: 'work'; spec: WorkSpec; target: LoadTarget; timing: LoadTiming }
  | { kind: 'idle-open'; spec: IdleClientsSpec; target: LoadTarget }
  | { kind: 'idle-close' }

export interface LoadResults {
  devices: DeviceResult
  flow: FlowResult
  'connect-storm': ConnectStormResult
  spread: SpreadResult
  'spread-close': null
  takeover: TakeoverResult
  backlog: BacklogResult
  work: WorkResult
  'idle-open': null
  'idle-close': null
}

/** A load process's reply. `fault` describes broker misbehaviour; any other failure ends the process. */
export type LoadResponse = { result: LoadResults[keyof LoadResults] } | { fault: string }
