import type { Budget, Metric } from '../scenarios/scenario.ts'

/** The JSON document of one bench run; bench/README.md describes it. */
export interface BenchReport {
  schema: 'grapevine-bench/2'
  /** When the run ended, in ISO 8601 format. */
  date: string
  /** The command line as typed. */
  command: string
  machine: Machine
  settings: {
    seconds: number
    warmupSeconds: number
    repeat: number
    mqttVersion: '3.1.1' | '5.0'
    /** True if the broker was pinned to core 0 and the load to core 1. */
    pinned: boolean
  }
  brokers: BrokerEntry[]
  scenarios: ScenarioReport[]
}

export interface Machine {
  cpu: string
  cores: number
  memoryGib: number
  system: string
  node: string
}

export interface BrokerEntry {
  name: string
  /** `subject`: Grapevine. `peer`: another broker. `reference`: a stub server. `store`: etcd. `own`: processes that a scenario starts. */
  role: 'subject' | 'peer' | 'reference' | 'store' | 'own'
  settings: string
  version?: string
  /** What to install, or why the broker did not start. */
  missing?: string
}

export interface ScenarioReport {
  id: string
  title: string
  description: string
  metrics: Metric[]
  budgets: BudgetReport[]
  results: ContestantResult[]
}

export interface BudgetReport {
  budget: Budget
  /** The performance target as shown in reports, such as `p99 ≤ 5.00 ms`. */
  text: string
  verdict: 'met' | 'not met' | 'not measured'
  /** The formatted measurement, or why there is none. */
  measured: string
}

/** The result of one broker, or one variant of it, in a scenario. */
export interface ContestantResult {
  /** The name of this row in the report, such as `mosquitto` or `grapevine, sync always`. */
  label: string
  broker: string
  role: BrokerEntry['role']
  status: 'ok' | 'failed' | 'skipped'
  /** Why the runs of this broker failed or were skipped. */
  reason?: string
  runs: RunReport[]
  /** The median of each metric over the runs without a fault; empty if there are none. */
  median: Record<string, number>
  /** For the `subject` role: the median of the first metric divided by each peer's, keyed by the peer's label. Otherwise empty. */
  ratios: Record<string, number>
  /** True if the result may understate the broker: the first metric is one to maximize, and only the load process was saturated. */
  loadBound: boolean
}

export interface RunReport {
  metrics: Record<string, number>
  latencyCurve?: [percentile: number, ms: number][]
  memoryCurve?: [seconds: number, mib: number][]
  connectedCurve?: [seconds: number, devices: number][]
  fault?: string | undefined
  /** Cores used by other processes during the run. Above 0.1 the result is unreliable. */
  otherCores?: number
}
