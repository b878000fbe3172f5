import { join } from 'node:path'
import type { NodeConfig } from '../../src/config/schema.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { errorMessage } from '../../core/errors.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { openSharedCoordination, type SharedCoordination } from '../../src/node/wiring/shared-coordination.ts'
import { tuneProcess } from '../../src/node/wiring/tune-process.ts'
import { settledWithin } from '../waiting.ts'
import type { NodeEndpoints, RunningNodes } from '../../src/workers/running-nodes.ts'

const STOP_WITHIN_MS = 8000

/**
 * Starts all nodes in this process, sharing one coordination store in `root`. Resolves when all are listening. If one
 * fails to start, the others are stopped and its error is thrown.
 */
export async function startEmbeddedMesh(
  configs: readonly NodeConfig[],
  root: string,
  logger: Logger,
): Promise<RunningNodes> {
  tuneProcess()
  const shared = await openSharedCoordination(join(root, 'coordination'))
  const { coordinationStore } = shared
  const starts = await Promise.allSettled(
    configs.map(config => createNode(config, { coordinationStore, logger })),
  )
  const nodes = starts.flatMap(start => (start.status === 'fulfilled' ? [start.value] : []))
  const failure = starts.find(start => start.status === 'rejected')
  if (failure !== undefined) {
    await stopAll(nodes, shared)
    throw failure.reason
  }
  let stopping: Promise<void> | undefined
  return {
    nodes: new Map(nodes.map(node => [node.nodeId, describe(node)])),
    failed: failureOf(nodes, logger),
    stop: () => (stopping ??= stopAll(nodes, shared)),
  }
}

/** Rejects when a node fails before it is ready, or when the last running node fails. Logs other failures. */
async function failureOf(nodes: readonly GrapevineNode[], logger: Logger): Promise<never> {
  return await new Promise((_, reject) => {
    let running = nodes.length
    for (const node of nodes) {
      let wasReady = false
      node.whenReady().then(
        () => (wasReady = true),
        () => undefined, // `stopped` reports the reason
      )
      void node.stopped.then(fault => {
        running--
        if (fault === undefined) return
        if (!wasReady || running === 0) reject(fault)
        else
          logger.error('node stopped; the other nodes keep running', {
            event: 'dev.node-stopped',
            node: node.nodeId,
            error: errorMessage(fault),
          })
      })
    }
  })
}

async function stopAll(nodes: readonly GrapevineNode[], shared: SharedCoordination): Promise<void> {
  await settledWithin(STOP_WITHIN_MS, Promise.all(nodes.map(node => node.stop())))
  await settledWithin(STOP_WITHIN_MS, shared.close())
}

function describe({ nodeId, listeners, adminUrl }: GrapevineNode): NodeEndpoints {
  return { nodeId, listeners, adminUrl, pid: process.pid }
}
