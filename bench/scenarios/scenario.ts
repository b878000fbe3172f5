import type { LoadTarget, LoadTiming } from '../load/flow-spec.ts'
import type { LoadGenerator } from '../load-generator.ts'
import type { BrokerPeer, RunningBroker, VariantSettings } from '../peers/broker-peer.ts'
import type { Scope } from '../scope.ts'

/** A quantity that a scenario measures. `key` names it in the JSON result. */
export interface Metric {
  key: string
  title: string
  unit: '/s' | 's' | 'ms' | 'µs' | 'ns' | 'B' | 'KiB' | 'MiB' | 'cores' | '%' | ''
  /** The direction of improvement; absent for purely informational metrics. */
  better?: 'higher' | 'lower'
}

/**
 * A performance target for a scenario's first metric, or for `metric`. `times` is a minimum multiple of
 * the peer's value and `at-most-peer` a maximum multiple; `at-least` and `at-most` are absolute.
 */
export type Budget = { metric?: string } & (
  | { kind: 'times'; peer: string; factor: number }
  | { kind: 'at-most-peer'; peer: string; factor: number }
  | { kind: 'at-least'; value: number }
  | { kind: 'at-most'; value: number }
)

/** The result of one run of a scenario. */
export interface Measurement {
  metrics: Record<string, number>
  /** Latency in milliseconds by percentile, where it is measured. */
  latencyCurve?: [percentile: number, ms: number][]
  /** The broker's memory over the measured time, where it is sampled. */
  memoryCurve?: [seconds: number, mib: number][]
  /** Online devices over time, where they are sampled. */
  connectedCurve?: [seconds: number, devices: number][]
  /** Why the result is invalid, such as a loss at QoS 1. The run then counts as failed. */
  fault?: string | undefined
}

export interface RunContext extends Scope {
  broker: RunningBroker
  /** The `BrokerPeer.name` of the measured server. */
  brokerName: string
  /** The settings of the measured variant, for a scenario with `startsBrokers`. */
  variant: VariantSettings
  load: LoadGenerator
  target: LoadTarget
  timing: LoadTiming
  /** Reports a step of a long run. */
  progress: (step: string) => void
}

interface Variant {
  label: string
  settings: VariantSettings
  /** Returns why the variant cannot run here; it is then skipped. */
  missing?: () => string | undefined
}

export interface Scenario {
  /** The name on the command line. */
  id: string
  /** A name that selects several scenarios on the command line. */
  group?: string
  title: string
  /** The workload, with its parameters. */
  description: string
  /** The first metric is the one by which brokers are compared. */
  metrics: readonly [Metric, ...Metric[]]
  budgets?: readonly Budget[]
  /** Required broker features. A broker without them is skipped, with the reason. */
  needs?: { version?: 5; qos?: 1 | 2; retained?: true; shared?: true; tls?: true; webSocket?: true }
  /** A server that the scenario starts itself, such as a broker for comparison. The scenario is skipped if it is not installed. */
  beside?: BrokerPeer
  /** Returns installation advice if another required program is missing; the scenario is then skipped. */
  missing?: () => string | undefined
  /** File descriptors needed per process. The scenario is skipped if the hard limit is lower. */
  openFiles?: number
  /**
   * What the bench starts. `brokers`: Grapevine and the other brokers. `bare`: only the stub server (relay.ts). `both`: all of these.
   * `etcd`: only an etcd. `own`: nothing, because the scenario starts its own processes.
   */
  against: 'brokers' | 'bare' | 'both' | 'etcd' | 'own'
  /** Names the brokers that take part, if `measure` starts them itself. `RunContext.broker` is then a placeholder. */
  startsBrokers?: readonly string[]
  /** Overrides the label of the result row, which defaults to the name of the server that the bench started. */
  contestant?: string
  /** Tunes Mosquitto for latency; no other broker has such a setting here. Default: for throughput. */
  tuneFor?: 'latency'
  /** Grapevine is measured once for each of these. */
  variants?: readonly Variant[]
  /** The flags that change this scenario; see `withFlags`. */
  flags?: { names: readonly string[]; apply(given: Partial<ScenarioFlags>): Scenario }
  /** Runs one measurement. Throws `RunFailure` if the broker misbehaves. */
  measure(context: RunContext): Promise<Measurement>
}

/** The flags of `grapevine bench` that only some scenarios take. */
export interface ScenarioFlags {
  nodes: number
  workers: number
  sessions: number
  devices: number
  rate: number
  topics: number
  /** Path of the compiled mload.c, which then replaces the built-in load generator. */
  mload: string | undefined
}

/** Builds a scenario that takes the flags named in `defaults`. */
export function withFlags<Name extends keyof ScenarioFlags>(
  defaults: Pick<ScenarioFlags, Name>,
  build: (flags: Pick<ScenarioFlags, Name>) => Scenario,
): Scenario {
  return {
    ...build(defaults),
    flags: { names: Object.keys(defaults), apply: given => build({ ...defaults, ...given }) },
  }
}
