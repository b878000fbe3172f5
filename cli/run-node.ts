import { setTimeout as delay } from 'node:timers/promises'
import type { NodeConfig } from '../src/config/schema.ts'
import { GrapevineError } from '../core/errors.ts'
import type { Logger } from '../core/ports/logger.ts'
import type { GrapevineNode } from '../src/node/grapevine-node.ts'
import type { NodeComponents } from '../src/node/wiring/node-components.ts'
import { writeEarlyRestartNotice } from '../src/node/wiring/early-restart-notice.ts'
import { awaitOtherWorkers } from './await-other-workers.ts'
import { prepareStop } from './prepare-stop.ts'
import { withProgress, settledWithin, stopInTime } from './waiting.ts'
import { untilStopped, type StopRequest } from './process-handlers.ts'

/** How long shutdown waits for a startup in progress, which cannot be cancelled but is safe to abandon. */
const ABANDON_START_MS = 2000

const ETCD_RETRY_MS = 1000
const ETCD_WARNING_INTERVAL_MS = 30_000

/** Callbacks from `runNode` to the command that started it. */
export interface NodeEvents {
  onListening(node: Pick<GrapevineNode, 'nodeId' | 'listeners' | 'adminUrl'>): void
  onReady(): void
  /** Called if the drain at shutdown completes. */
  onDrained?(): void
}

/**
 * Runs one node in this process until it is asked to stop, and returns the exit code. Rejects with the error that
 * prevented its start or stopped it.
 */
export async function runNode(
  config: NodeConfig,
  components: NodeComponents & { readonly logger: Logger },
  events: NodeEvents,
): Promise<number> {
  const { logger } = components
  // SIGHUP reloads, after the start if that is in progress. A rejection is ignored here, because the node logs a failed reload.
  const stopRequest = untilStopped(
    logger,
    () => void starting.then(node => node.reload()).catch(() => undefined),
  )
  const promotionCommand = [process.execPath, process.argv[1] ?? '', 'promoted-replica']
  const starting = createWhenEtcdAnswers(
    config,
    config.coordination.store === 'etcd' ? { ...components, promotionCommand } : components,
    stopRequest,
  )
  const first = await withProgress(() => startWait(config), Promise.race([stopRequest, starting]))
  if ('fault' in first) {
    const stopping = starting.then(
      node => node.stop(),
      () => undefined,
    )
    await settledWithin(ABANDON_START_MS, stopping)
    return first.fault === undefined ? 0 : 1
  }
  const node = first
  events.onListening(node)
  const ready = node.whenReady().then(
    () => events.onReady(),
    // The node stopped before it was ready; `node.stopped` has the reason.
    () => undefined,
  )
  await withProgress(() => missingOf(node), Promise.race([ready, stopRequest]))
  const end = await Promise.race([stopRequest, node.stopped])
  if (end === undefined || !('fault' in end))
    throw end ?? new Error(`node ${node.nodeId} stopped unexpectedly`)
  const preparing = prepareStop(node, config.sessions, end)
  if (components.worker !== undefined) await awaitOtherWorkers(node, preparing, end)
  if (await preparing) events.onDrained?.()
  // A primary process stops its workers with a signal, so a closed IPC channel means that it has crashed.
  const isCrash = end.fault !== undefined || (components.worker !== undefined && !end.isGraceful)
  const stopping = node.stop(isCrash ? new Error('the node has crashed', { cause: end.fault }) : undefined)
  return (await stopInTime(node.nodeId, stopping)) || (end.fault === undefined ? 0 : 1)
}

/** Retries the start while etcd is unreachable, until a stop is requested: after a full outage, brokers and etcd come up in any order. */
async function createWhenEtcdAnswers(
  config: NodeConfig,
  components: NodeComponents & { readonly logger: Logger },
  stopRequest: Promise<StopRequest>,
): Promise<GrapevineNode> {
  // The restart notice in etcd postpones this node's failover. A worker skips it, because its parent process writes it.
  if (components.worker === undefined) await writeEarlyRestartNotice(config)
  const { createNode } = await import('../src/node/wiring/create-node.ts')
  const { tuneProcess } = await import('../src/node/wiring/tune-process.ts')
  tuneProcess()
  let warnedAtMs = -Infinity
  for (;;) {
    try {
      return await createNode(config, components)
    } catch (error) {
      if (config.coordination.store !== 'etcd' || !isEtcdDown(error, config)) throw error
      if (performance.now() - warnedAtMs >= ETCD_WARNING_INTERVAL_MS) {
        warnedAtMs = performance.now()
        components.logger.warn('etcd is unreachable; the node starts as soon as it answers', {
          event: 'etcd.unreachable-at-start',
          node: config.node.id,
          code: error.code,
          error: error.message,
        })
      }
      if ((await Promise.race([stopRequest, delay(ETCD_RETRY_MS)])) !== undefined) throw error
    }
  }
}

/** True if etcd is unreachable or fails temporarily. False for a refusal that an operator has to fix, such as a wrong password. */
function isEtcdDown(error: unknown, { coordination }: NodeConfig): error is GrapevineError {
  if (!(error instanceof GrapevineError)) return false
  // The voters compact a managed etcd that is full, which they can do only while they run.
  const isManaged = coordination.etcd.managed.voters.length > 0
  if (!isManaged && 'isStanding' in error && error.isStanding === true) return false
  return error.code === 'ETCD_UNREACHABLE' || error.code === 'COORDINATION_UNAVAILABLE'
}

function startWait({ node, coordination: { store, etcd } }: NodeConfig): string {
  return (
    `${node.id} to load its data and join its cluster` +
    (store === 'etcd' ? ` through etcd at ${etcd.endpoints.join(', ')}` : '')
  )
}

function missingOf(node: GrapevineNode): string {
  const missing = node.readiness().filter(({ ok }) => !ok)
  return `${node.nodeId} to be ready: ${missing.map(({ name, detail }) => `${name} (${detail})`).join(', ')}`
}
