import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { SWITCH_PHASES } from '../../coordination/records/mode-record.ts'
import type { ModeAnswerView, ModeStatusView } from '../../src/schemas/admin/mode.ts'
import type { ClusterStatusView } from '../../src/schemas/admin/status.ts'
import { freePorts } from '../peers/free-ports.ts'
import { launcherPath } from '../peers/grapevine.ts'
import { respondsOk } from '../peers/launch.ts'

const READY_TIMEOUT_MS = 300_000
const POLL_MS = 100
const HEALTH_POLL_MS = 500

interface FleetNodeOptions {
  /** Configuration keys that differ from the defaults. */
  readonly settings: Readonly<Record<string, string | number>>
  readonly nodeArgs?: readonly string[]
  /** Added to this process's environment. */
  readonly env?: NodeJS.ProcessEnv
}

/** One `grapevine start` process. It keeps its ports and data across restarts. */
export class FleetNode {
  readonly name: string
  readonly mqttPort: number
  readonly dataDir: string
  readonly #adminPort: number
  readonly #options: FleetNodeOptions
  readonly #args: readonly string[]
  #process: ChildProcess | undefined

  private constructor(
    name: string,
    directory: string,
    etcdPort: number,
    ports: readonly number[],
    options: FleetNodeOptions,
  ) {
    const [mqttPort = 0, adminPort = 0, meshPort = 0] = ports
    this.name = name
    this.mqttPort = mqttPort
    this.#adminPort = adminPort
    this.dataDir = join(directory, name)
    this.#options = options
    this.#args = Object.entries({
      'node.id': name,
      'node.dataDir': this.dataDir,
      'mqtt.host': '127.0.0.1',
      'mqtt.port': mqttPort,
      'admin.port': adminPort,
      'mesh.host': '127.0.0.1',
      'mesh.port': meshPort,
      'auth.anonymous': true,
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': `http://127.0.0.1:${etcdPort}`,
      ...options.settings,
    }).map(([key, value]) => `--${key}=${value}`)
  }

  static async create(
    name: string,
    directory: string,
    etcdPort: number,
    options: FleetNodeOptions,
  ): Promise<FleetNode> {
    return new FleetNode(name, directory, etcdPort, await freePorts(3), options)
  }

  get isRunning(): boolean {
    return this.#process?.exitCode === null && this.#process.signalCode === null
  }

  /** Resident set size in MiB, with child processes such as a promoted replica; 0 if the node is not running. Linux only. */
  get rssMib(): number {
    return this.isRunning ? Math.round(rssKib(String(this.#process?.pid)) / 1024) : 0
  }

  /** Resolves when the node is ready; rejects with the end of its log otherwise. */
  async start(): Promise<void> {
    const log = openSync(`${this.dataDir}.log`, 'a')
    const { nodeArgs = [], env } = this.#options
    this.#process = spawn(process.execPath, [...nodeArgs, launcherPath, 'start', ...this.#args], {
      env: { ...process.env, ...env },
      stdio: ['ignore', log, log],
    })
    closeSync(log)
    const endMs = performance.now() + READY_TIMEOUT_MS
    while (!(await respondsOk(`http://127.0.0.1:${this.#adminPort}/ready`, 5000))) {
      if (!this.isRunning || performance.now() > endMs)
        throw new Error(
          `${this.name} did not become ready: ${readFileSync(`${this.dataDir}.log`, 'utf8').slice(-2000)}`,
        )
      await sleep(POLL_MS)
    }
  }

  async sessionCount(): Promise<number> {
    return (await this.#status()).local.sessions
  }

  /** Resolves when this node's replica is in sync. */
  async awaitReplica(signal: AbortSignal): Promise<void> {
    for (
      const endMs = performance.now() + READY_TIMEOUT_MS;
      performance.now() < endMs;
      await sleep(POLL_MS, undefined, { signal })
    ) {
      const { nodeId, members } = await this.#status()
      if (members.find(member => member.nodeId === nodeId)?.replica?.behindSinceMs === null) return
    }
    throw new Error(`the replica of ${this.name} did not catch up`)
  }

  /** Resolves when the cluster has exactly `nodes` members, each ready and with an in-sync replica on another of them. */
  async awaitHealthy(nodes: number, signal: AbortSignal): Promise<void> {
    const endMs = performance.now() + READY_TIMEOUT_MS
    for (; performance.now() < endMs; await sleep(HEALTH_POLL_MS, undefined, { signal })) {
      const { members } = await this.#status()
      const isHealthy = ({ state, promotedReplica, replica }: (typeof members)[number]): boolean =>
        state === 'ready' &&
        promotedReplica === undefined &&
        replica?.behindSinceMs === null &&
        members.some(({ nodeId }) => nodeId === replica.at)
      if (members.length === nodes && members.every(isHealthy)) return
    }
    throw new Error('the cluster did not become healthy')
  }

  /** Switches the whole cluster. `onProgress` gets the completed share of the phases. Rejects if the switch fails. */
  async switchMode(
    mode: ModeStatusView['mode'],
    signal: AbortSignal,
    onProgress: (share: number) => void,
  ): Promise<void> {
    const { change, epoch } = await this.#ask<ModeAnswerView>('/api/v1/mode', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ mode }),
    })
    if (!change) throw new Error(`the cluster is already in ${mode} mode`)
    for (const endMs = performance.now() + READY_TIMEOUT_MS; performance.now() < endMs;) {
      await sleep(POLL_MS, undefined, { signal })
      const { last, switch: current } = await this.#ask<ModeStatusView>('/api/v1/mode')
      if (last !== null && last.epoch > epoch) {
        if (last.outcome === 'switched') return
        throw new Error(`the switch to ${mode} mode was aborted: ${last.reason}`)
      }
      if (current !== null) onProgress(SWITCH_PHASES.indexOf(current.phase) / SWITCH_PHASES.length)
    }
    throw new Error(`the switch to ${mode} mode did not end`)
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    if (this.#process === undefined || !this.isRunning) return
    this.#process.kill(signal)
    await once(this.#process, 'exit')
  }

  deleteData(): void {
    rmSync(this.dataDir, { recursive: true, force: true })
  }

  #status(): Promise<ClusterStatusView> {
    return this.#ask('/cluster/status')
  }

  async #ask<T>(path: string, init?: RequestInit): Promise<T> {
    const response = await fetch(`http://127.0.0.1:${this.#adminPort}${path}`, init)
    if (!response.ok) throw new Error(`${this.name} refused ${path}: ${await response.text()}`)
    return (await response.json()) as T
  }
}

function rssKib(pid: string): number {
  try {
    const own = Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0)
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean)
    return children.reduce((sum, child) => sum + rssKib(child), own)
  } catch {
    return 0 // the process has just exited, or this system lacks these /proc files
  }
}
