import type { AccessHooks } from '../../auth/access-hooks.ts'
import type { ConfigOrigin } from '../../config/config-reload.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import type { ApplicationLogger } from '../../../core/ports/logger.ts'
import type { Hooks } from '../../embedding/hooks-api.ts'
import type { HandedSockets } from '../../listeners/listener.ts'
import type { SiblingOptions } from '../../mesh/sibling-options.ts'

/** Optional components that supplement or replace the configured ones. The caller remains responsible for closing them. */
export interface NodeComponents {
  /** Replaces the configured coordination store, so that several nodes can share one. */
  readonly coordinationStore?: CoordinationStore
  readonly logger?: ApplicationLogger
  /** An alternative to `hooks.file`. */
  readonly hooks?: Hooks
  /** Like `hooks` with only `authenticate` and `authorize`, and without a timeout. */
  readonly access?: AccessHooks
  /** Lets cluster nodes on this machine that have the same `SiblingOptions` connect over Unix sockets. */
  readonly siblings?: SiblingOptions
  /** Set by the CLI: the configuration that a reload reads again. */
  readonly configOrigin?: ConfigOrigin | undefined
  /** Set when this process is one of a node's workers. */
  readonly worker?: WorkerParts
  /** Set by the CLI: the command line that runs a promoted replica in a child process. Without it, promotion is in-process. */
  readonly promotionCommand?: readonly string[]
}

/** The parts that a worker receives from its parent process. */
interface WorkerParts {
  /** Ids of all workers; the first has the node's id and serves its admin interface. A retiring worker gets only its own id. */
  readonly workers: readonly NodeId[]
  /** See `BrokerPorts.awaitedWorkers`. */
  readonly awaitedWorkers: () => readonly NodeId[]
  readonly sockets: HandedSockets
  readonly onConfigReloaded?: (config: NodeConfig) => void
}
