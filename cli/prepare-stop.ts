import { existsSync } from 'node:fs'
import { limits } from '../core/limits.ts'
import type { NodeConfig } from '../src/config/schema.ts'
import type { GrapevineNode, NodeDrainOptions } from '../src/node/grapevine-node.ts'
import { say } from './errors.ts'
import type { StopRequest } from './process-handlers.ts'
import { withProgress } from './waiting.ts'

type StoppingNode = Pick<
  GrapevineNode,
  'nodeId' | 'stopped' | 'readiness' | 'clusterStatus' | 'drain' | 'drainStatus' | 'prepareRestart'
>

/** The readiness checks that a drain does not depend on. `workers` fails on the first worker as soon as another one drains. */
const IGNORED_CHECKS = ['drain', 'queues', 'workers']

/**
 * Drains a node that is leaving for good. Otherwise applies `sessions.onStop`, unless `drainTimeoutMs` is 0 or the node cannot serve. Does
 * nothing if the node must stop at once. Returns true if drained.
 */
export async function prepareStop(
  node: StoppingNode,
  sessions: Pick<NodeConfig['sessions'], 'onStop' | 'drainTimeoutMs' | 'restartMarker'>,
  stop: StopRequest,
): Promise<boolean> {
  const { onStop, drainTimeoutMs: timeoutMs, restartMarker } = sessions
  if (!stop.isGraceful) return false
  if (restartMarker !== undefined && !existsSync(restartMarker))
    return drain(node, { timeoutMs: limits.stopDrainMsMax, isRemoval: true }, stop)
  // A node that is isolated from etcd can still hand over its sessions, because the receiving nodes write the records.
  const canDrain = node
    .readiness()
    .every(({ ok, name, kind }) => ok || IGNORED_CHECKS.includes(name) || kind === 'etcd-unreachable')
  if (timeoutMs === 0 || !canDrain) return false
  const startedAtMs = performance.now()
  if (onStop === 'keep') {
    const isPrepared = await withProgress(
      () => restartWait(node),
      Promise.race([node.prepareRestart({ timeoutMs }), stop.forced, node.stopped]),
    )
    if (isPrepared !== false) return false
    if (node.drainStatus().state === 'idle' && node.clusterStatus().members.length > 1)
      say(`${node.nodeId} drains despite sessions.onStop: keep: it has no in-sync replica`)
  }
  const elapsedMs = performance.now() - startedAtMs
  const leftMs = timeoutMs === undefined ? undefined : Math.max(0, timeoutMs - elapsedMs)
  return drain(node, { timeoutMs: leftMs }, stop)
}

/** Migrates clients and sessions to the other nodes. Returns true if the drain completed. */
async function drain(node: StoppingNode, options: NodeDrainOptions, stop: StopRequest): Promise<boolean> {
  const draining = node.drain(options)
  if (node.drainStatus().state === 'idle') {
    if (node.clusterStatus().members.length > 1)
      say(`${node.nodeId} stops without a drain: no other node is ready to take its sessions`)
    return false
  }
  await withProgress(() => drainWait(node), Promise.race([draining, stop.forced, node.stopped]))
  const { state, sessions, waitingFor } = node.drainStatus()
  if (state === 'drained') return true
  say(
    `${node.nodeId} stops with ${sessions} sessions left: they stay on its disk until it restarts` +
      (waitingFor === undefined ? '' : ` (it was waiting for ${waitingFor})`),
  )
  return false
}

function drainWait(node: StoppingNode): string {
  const { connections, sessions, waitingFor } = node.drainStatus()
  return (
    `${node.nodeId} to hand over ${connections} clients and ${sessions} sessions` +
    `${waitingFor === undefined ? '' : ` (waiting for ${waitingFor})`}; ${timeLeft(node)}`
  )
}

function restartWait(node: StoppingNode): string {
  const { state, connections } = node.drainStatus()
  const task = state === 'idle' ? 'have an in-sync replica' : `hand over ${connections} clients`
  return `${node.nodeId} to ${task}; ${timeLeft(node)}`
}

function timeLeft(node: StoppingNode): string {
  const { timeLeftMs } = node.drainStatus()
  const limit = timeLeftMs === undefined ? '' : `at most ${Math.ceil(timeLeftMs / 1000)} s left; `
  return `${limit}a second signal stops it at once`
}
