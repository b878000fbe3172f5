import { spawn, type ChildProcess } from 'node:child_process'
import type { NodeConfig } from '../config/schema.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { writeEarlyRestartNotice } from '../node/wiring/early-restart-notice.ts'
import { onChildExit } from '../system/child-exit.ts'
import { heapFlags } from '../system/heap-flags.ts'
import { tlsFlags } from '../listeners/tls-policy.ts'
import {
  DESCRIPTOR_CHANNEL,
  type FromNodeProcess,
  type StopRelease,
  type ToNodeProcess,
} from './node-protocol.ts'
import type { NodeEndpoints, RunningNodes } from './running-nodes.ts'
import { StopBarrier, type StoppingWorker } from './stop-barrier.ts'
import { SupervisedProcess, type ProcessHandle } from './supervised-process.ts'

const STOP_GRACE_MS = 8000
const STDERR = 2

type NodeMessage = Exclude<FromNodeProcess, { type: 'stopping' | 'clients-taken' }>

export interface NodeProcessesOptions extends ClockAndLogger {
  readonly orders: readonly ToNodeProcess[]
  /** Called when a node starts listening, and again with the new process after each restart. */
  readonly onListening: (node: NodeEndpoints, child: ChildProcess) => void
  readonly onReady?: (nodeId: string) => void
  readonly onTlsReloaded?: () => void
  /** Called when a stopping node has migrated all its sessions. */
  readonly onDrained?: (nodeId: string) => void
  /** Called when a node has failed, and when its process exits unexpectedly. It will be restarted. */
  readonly onDied?: (nodeId: string) => void
  /** If set, `stop` sends SIGTERM and allows this much extra time for a drain. Otherwise it forces a stop by closing the IPC channel. */
  readonly drainTimeoutMs?: number
}

/** Starts and supervises one process per node. Returns immediately; `onListening` reports progress. */
export function startNodeProcesses(options: NodeProcessesOptions): RunningNodes {
  const { drainTimeoutMs } = options
  const barrier = drainTimeoutMs === undefined ? undefined : new StopBarrier(options.clock)
  const nodes = new Map<string, NodeEndpoints>()
  const { promise: failed, reject: fail } = Promise.withResolvers<never>()
  let reloaded: NodeConfig | undefined
  const supervisors = options.orders.map(order => {
    const nodeId = order.config.node.id
    const logger = options.logger.child({ node: nodeId })
    let current = order
    let wasReady = false
    const onMessage = (message: NodeMessage, child: ChildProcess): void => {
      if (message.type === 'ready') {
        wasReady = true
        options.onReady?.(nodeId)
      } else if (message.type === 'tls-reloaded') {
        options.onTlsReloaded?.()
      } else if (message.type === 'config-reloaded') {
        reloaded = message.config
      } else if (message.type === 'drained') {
        options.onDrained?.(nodeId)
      } else if (message.type === 'listening') {
        // Keep the automatically chosen MQTT and admin ports across restarts, so that clients can reconnect.
        current = { ...order, config: withPorts(order.config, message) }
        const { listeners, adminUrl } = message
        const node = { nodeId, listeners, adminUrl, pid: child.pid ?? 0 }
        nodes.set(nodeId, node)
        options.onListening(node, child)
      } else if (wasReady) {
        logger.warn('the node failed', {
          event: 'process.node-failed',
          code: message.code,
          error: message.message,
        })
        // The process cannot exit while one of its threads waits for a stalled disk.
        options.onDied?.(nodeId)
      } else {
        // A failure before the node was ever ready needs the operator's attention, so it rejects `failed`.
        const text = `${nodeId}: ${message.message}`
        fail(message.code === undefined ? new Error(text) : new GrapevineError(message.code, text))
      }
    }
    const start = (): ProcessHandle => {
      const configOrigin = order.configOrigin && { ...order.configOrigin, reloaded }
      return spawnNode({ ...current, configOrigin }, onMessage, barrier, options.orders.length)
    }
    const supervisor = new SupervisedProcess(options.clock, start, (how, pid, restartInMs) => {
      nodes.delete(nodeId)
      logger.warn(`the node’s process ${how}; restarting it`, {
        event: 'process.restarting',
        pid,
        restartInMs,
      })
      void writeEarlyRestartNotice(order.config)
      options.onDied?.(nodeId)
    })
    void writeEarlyRestartNotice(order.config)
    supervisor.run()
    return supervisor
  })
  let stopping: Promise<void> | undefined
  const stopAll = async (): Promise<void> => {
    await Promise.all(supervisors.map(supervisor => supervisor.stop(STOP_GRACE_MS + (drainTimeoutMs ?? 0))))
  }
  return { nodes, failed, stop: () => (stopping ??= stopAll()) }
}

/**
 * Spawns a node in its own process group, so that Ctrl-C reaches only the parent, which then stops its children
 * itself. The child stops when the IPC channel closes, so it ends soon after the parent. Without a `barrier`, it stops without a drain.
 */
function spawnNode(
  order: ToNodeProcess,
  onMessage: (message: NodeMessage, child: ChildProcess) => void,
  barrier: StopBarrier | undefined,
  processes: number,
): ProcessHandle {
  const flags = [...heapFlags(processes), ...tlsFlags()]
  const child = spawn(process.execPath, [...flags, process.argv[1] ?? '', 'dev-node'], {
    detached: true,
    stdio: ['ignore', STDERR, STDERR, 'ipc', 'pipe'],
    serialization: 'advanced',
  })
  const worker: StoppingWorker = {
    release: () => void child.send({ mayExit: true } satisfies StopRelease, () => undefined),
    kill: () => void child.kill('SIGKILL'),
  }
  child.on('message', (message: FromNodeProcess) => {
    if (message.type === 'stopping') barrier?.report(worker, message.isPrepared)
    else if (message.type !== 'clients-taken') onMessage(message, child)
  })
  // A worker that dies with descriptors in transit resets the channel.
  child.stdio[DESCRIPTOR_CHANNEL]?.on('error', () => undefined)
  child.once('close', () => barrier?.noteExit(worker))
  // A send error is ignored: the exit event reports a child that died early.
  child.send(order, () => undefined)
  return {
    pid: child.pid,
    requestStop: () => {
      barrier?.report(worker, false)
      if (barrier !== undefined) child.kill('SIGTERM')
      else if (child.connected) child.disconnect()
    },
    kill: () => child.kill('SIGKILL'),
    onExit: listener => onChildExit(child, listener),
  }
}

function withPorts(
  config: NodeConfig,
  { listeners: [mqttUrl = ''], adminUrl }: Pick<NodeEndpoints, 'listeners' | 'adminUrl'>,
): NodeConfig {
  const { mqtt, admin } = config
  // Not `URL.port`, which is empty for 80 and 443.
  const portOf = (url: string): number => Number(url.slice(url.lastIndexOf(':') + 1))
  return {
    ...config,
    mqtt: mqtt.enabled ? { ...mqtt, port: portOf(mqttUrl) } : mqtt,
    admin: adminUrl === '' ? admin : { ...admin, port: portOf(adminUrl) },
  }
}
