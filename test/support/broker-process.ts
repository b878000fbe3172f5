import { spawn, type ChildProcess } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { stringify } from 'yaml'
import { collectingNodeArgs } from '../../bench/peers/launch.ts'
import { cleanEnvironment, grapevine } from '../cli/run-cli.ts'
import { polling } from './polling.ts'
import { adminFetch } from './admin-fetch.ts'

const OUTPUT_LINES_MAX = 200
const START_TIMEOUT_MS = 180_000

/** Flags for tests that publish on one worker right after a SUBACK from another. The default barrier waits at most 200 ms for workers. */
export const strictBarrierFlags = { 'routing.subackBarrier': 'all', 'routing.barrierTimeoutMs': '30000' }

/** Top-level configuration sections. Each one replaces the section of that name that `BrokerProcess.start` sets. */
export type ExtraConfig = Readonly<Record<string, object>>

export interface AnnouncedNode {
  readonly nodeId: string
  readonly mqttPort: number
  readonly adminUrl: string
  readonly pid: number
}

interface LaunchOptions {
  /** A command that replaces itself with Node.js, such as taskset. */
  readonly wrapper?: readonly string[]
  readonly nodeArgs?: readonly string[]
  /** The bin/grapevine.js of another installation. */
  readonly program?: string
  readonly env?: NodeJS.ProcessEnv
}

// A test that times out during a start never gets the process, so its cleanup cannot stop it.
const starting = new Set<BrokerProcess>()
process.once('exit', () => starting.forEach(broker => broker.signal('SIGKILL')))

/** `grapevine start` or `grapevine dev` in a child process. The caller owns the data directory. */
export class BrokerProcess {
  stdout = ''
  stderr = ''
  /** The exit code or signal, once the output has ended too. */
  readonly exited: Promise<number | NodeJS.Signals | null>
  readonly #child: ChildProcess
  readonly #lines: string[] = []
  readonly #events = new EventEmitter()
  #isClosed = false

  private constructor(
    args: readonly string[],
    { wrapper = [], nodeArgs = [], program = grapevine, env }: LaunchOptions,
  ) {
    const [command, ...rest] = [...wrapper, process.execPath]
    const child = spawn(command, [...rest, ...nodeArgs, program, ...args], {
      env: { ...cleanEnvironment(), ...env },
    })
    this.#child = child
    for (const stream of ['stdout', 'stderr'] as const)
      createInterface({ input: child[stream] }).on('line', line => {
        this[stream] += `${line}\n`
        if (this.#lines.push(line) > OUTPUT_LINES_MAX) this.#lines.shift()
        this.#events.emit('change')
      })
    this.exited = new Promise(resolve => {
      child.once('close', (code, signal) => {
        this.#isClosed = true
        resolve(code ?? signal)
        this.#events.emit('change')
      })
    })
  }

  /** Starts a node on free ports from a configuration file in `directory`, and waits until it is ready. */
  static async start(
    directory: string,
    extra: ExtraConfig = {},
    nodeArgs: readonly string[] = [],
    env: NodeJS.ProcessEnv = {},
  ): Promise<BrokerProcess> {
    const file = join(directory, 'grapevine.yaml')
    const config = {
      node: { id: 'under-test', cluster: 'under-test', dataDir: join(directory, 'data') },
      mqtt: { host: '127.0.0.1', port: 0 },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { host: '127.0.0.1', port: 0 },
      auth: { anonymous: true },
      log: { level: 'info', format: 'json' },
      ...extra,
    }
    await writeFile(file, stringify(config))
    const broker = new BrokerProcess(['start', '--config', file], {
      nodeArgs: [...collectingNodeArgs(), ...nodeArgs],
      env,
    })
    starting.add(broker)
    try {
      await polling({ timeoutMs: START_TIMEOUT_MS, intervalMs: 20 }).until(async () => {
        if (broker.#isClosed) throw new Error('the process ended')
        return broker.adminUrl !== '' && (await broker.ask<{ ready: boolean }>('/ready')).ready
      }, 'it is ready')
      return broker
    } catch (cause) {
      broker.signal('SIGKILL')
      throw new Error(`the broker did not start:\n${broker.output}`, { cause })
    } finally {
      starting.delete(broker)
    }
  }

  /** Starts a node on free ports from flags, without waiting for it. */
  static withFlags(
    dataDir: string,
    flags: Readonly<Record<string, string>> = {},
    options: LaunchOptions = {},
  ): BrokerProcess {
    const all = {
      'node.id': 'edge',
      'node.dataDir': dataDir,
      'mqtt.host': '127.0.0.1',
      'mqtt.port': '0',
      'admin.port': '0',
      'auth.anonymous': 'true',
      'log.format': 'json',
      ...flags,
    }
    const args = Object.entries(all).flatMap(([key, value]) => [`--${key}`, value])
    return new BrokerProcess(['start', ...args], options)
  }

  /** Starts a node from an existing configuration file, without waiting for it. */
  static withConfig(file: string, options: LaunchOptions = {}): BrokerProcess {
    return new BrokerProcess(['start', '--config', file], options)
  }

  /** Starts a development cluster, without waiting for it. */
  static dev(args: readonly string[], options: LaunchOptions = {}): BrokerProcess {
    return new BrokerProcess(['dev', '--log.level', 'warn', ...args], options)
  }

  get pid(): number {
    return this.#child.pid!
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null
  }

  /** The most recent lines of stdout and stderr. */
  get output(): string {
    return this.#lines.join('\n')
  }

  get mqttPort(): number {
    return Number(/mqtt:\/\/\S+:(\d+)/.exec(this.stdout)?.[1])
  }

  get adminUrl(): string {
    return /http:\/\/\S+/.exec(this.stdout)?.[0] ?? ''
  }

  /** The address lines printed so far; a restarted node appears more than once. */
  get announced(): readonly AnnouncedNode[] {
    const lines = this.stdout.matchAll(
      /^(\S+) {2}mqtt:\/\/127\.0\.0\.1:(\d+) {2}(http:\/\/127\.0\.0\.1:\d+) {2}pid (\d+)$/gm,
    )
    return Array.from(lines, ([, nodeId = '', mqtt, adminUrl = '', pid]) => ({
      nodeId,
      mqttPort: Number(mqtt),
      adminUrl,
      pid: Number(pid),
    }))
  }

  /** The URLs of all client listeners: plain MQTT first, `mqtt.listeners` last. */
  async listenerUrls(): Promise<string[]> {
    const logged = (): string | undefined => /"listeners":(\[.*?\])/.exec(this.stderr)?.[1]
    await this.until(() => logged() !== undefined)
    return JSON.parse(logged() ?? '') as string[]
  }

  /** Waits for a condition on the output. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      if (this.#isClosed) throw new Error(`the broker ended early:\n${this.stdout}\n${this.stderr}`)
      await once(this.#events, 'change')
    }
  }

  async untilReady(): Promise<this> {
    await this.until(() => /^(mesh )?ready$/m.test(this.stdout))
    return this
  }

  async ask<T>(path: string): Promise<T> {
    return (await (await adminFetch(this.adminUrl + path)).json()) as T
  }

  /** Returns one value from `/metrics`. */
  async metric(name: string): Promise<number> {
    const response = await fetch(`${this.adminUrl}/metrics`)
    const text = await response.text()
    const line = text.split('\n').find(candidate => candidate.startsWith(`${name} `))
    if (line === undefined) throw new Error(`there is no metric ${name}`)
    return Number(line.slice(name.length + 1))
  }

  /** Requests an asynchronous garbage collection. Only for a process from `start`. */
  collectGarbage(): void {
    this.signal('SIGUSR2')
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal)
  }

  stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | NodeJS.Signals | null> {
    this.signal(signal)
    return this.exited
  }

  /** Sends SIGKILL. Unlike `stop`, it does not wait for child processes that keep the output open. */
  async kill(): Promise<void> {
    if (!this.isRunning) return
    this.signal('SIGKILL')
    await once(this.#child, 'exit')
  }
}
