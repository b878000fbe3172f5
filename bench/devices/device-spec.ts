import type { LoadTarget } from '../load/flow-spec.ts'
import type { LatencySummary } from '../load/latency-recorder.ts'

/** Traffic of many connections, each of which sends or receives one small packet at a time. */
export interface DeviceSpec {
  /**
   * `pairs`: each device publishes to a subscriber of its own. `fan-in`: the devices publish to one shared subscription. `broadcast`: one
   * publisher sends to all devices. `keep-alive`: the devices send only PINGREQ. `neighbours`: each device publishes to the next one.
   */
  shape: 'pairs' | 'fan-in' | 'broadcast' | 'keep-alive' | 'neighbours'
  devices: number
  /** For `neighbours`: the number of the first device, if several load processes share a broker. Default: 0. */
  firstDevice?: number
  /** For `pairs`: the devices share this many subscribers, each with a topic of its own. Default: one per device. */
  subscribers?: number
  qos: 0 | 1 | 2
  /** Number of topics that each publisher cycles through. */
  topicsPerDevice: number
  /** Total packets per second of all senders during the fixed-rate phase. */
  ratePerSecond: number
  /** If set, subscriber sessions persist, and this many per second move to the next node in the fixed-rate phase. */
  reconnectsPerSecond?: number
  /** Delay of each subscriber's PUBACK, which stands for the round trip to a real device. */
  ackDelayMs?: number
}

/** The parts of a spec that can change while the devices are connected. `qos` and `subscribers` must not exceed their first values. */
export type Traffic = Pick<DeviceSpec, 'qos' | 'ratePerSecond' | 'subscribers'>

export interface DeviceTarget extends LoadTarget {
  /** The servers of a cluster, whose CPU time is added up. If set, `port` and `pid` are ignored. */
  nodes?: readonly { port: number; pid: number }[]
  /** The ports that the pairs use in turn. Default: each of `nodes` publishes to the next. */
  routes?: readonly { pub: number; sub: number }[]
}

/** One measured phase. Deliveries are PINGRESPs for `keep-alive`; `brokerCores` and `residentMib` are sums over all nodes. */
export interface DevicePhase {
  deliveredPerSecond: number
  brokerCores: number
  loadCores: number
  residentMib: number
}

/** The result of a fixed-rate phase that is measured alone. */
export interface RateResult extends Omit<DevicePhase, 'residentMib'> {
  p50Ms: number
  p99Ms: number
  lost: number
}

export interface DeviceResult {
  /** The first and second half of the fixed-rate phase. */
  fixed: readonly [DevicePhase, DevicePhase]
  saturated: DevicePhase
  /** Delivery latency during the fixed-rate phase. */
  latency: LatencySummary
  /** Deliveries lost over the whole run, including warm-up. */
  lost: number
  /** Duplicate deliveries over the whole run, including warm-up. */
  duplicated: number
  /** Total number of subscriber reconnects; 0 without `reconnectsPerSecond`. */
  reconnects: number
}

/** Number of subscribers in the shared subscription of the `fan-in` shape. */
export const backends = 10
export const devicePayloadBytes = 256
