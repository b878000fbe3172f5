import type { Metric, ReadinessCheck } from './operator/node-status.ts'

/** The steps of a broker's startup, in order: it restores its local store, joins the cluster, and opens the links to its peers. */
export type StartupStep = 'restore' | 'join' | 'links'

/** The lifecycle of a feature above the MQTT core, such as durable queues. src/node/assembly/features.ts lists the features. */
export interface Feature {
  /** The step that must wait for `load`. Default: `join`, after which the node may publish wills. */
  readonly loadBefore?: StartupStep
  /** Reads the feature's cluster-wide state and keeps following it. A rejection fails the node's startup. */
  load?(): Promise<void> | void
  /** Called once the node routes messages. The feature calls `onReady` whenever `mayServe` may have become true. */
  start?(onReady: () => void): void
  /** The node does not begin to serve clients while this returns false. */
  mayServe?(): boolean
  /** Called when the node begins to serve clients. */
  serve?(): void
  /** Called before the MQTT core stops, even if the feature has not been loaded or started. */
  stop(): void
  readiness?(): readonly ReadinessCheck[]
  metrics?(): readonly Metric[]
}
