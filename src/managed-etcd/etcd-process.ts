import type { ChildProcess } from 'node:child_process'
import { resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { isAtLeast } from '../../coordination/etcd/etcd-versions.ts'
import { tryParseJson } from '../../core/json-value.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { managedQuotaBytes, type Voter } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import { etcdEnvironment } from '../system/etcd-environment.ts'
import { spawnGuarded } from './etcd-program.ts'
import { bindHost } from './voter-ports.ts'

/** How a member without data finds its cluster. etcd ignores this once the member has data. */
export interface Bootstrap {
  readonly peers: readonly { readonly name: string; readonly peerUrl: string }[]
  /** Set only to create a cluster. It makes the cluster id unique. */
  readonly token?: string
}

/** etcd waits for its clients' watches to end, which they never do. Killing it is safe, because it has synced its log. */
const STOP_GRACE_MS = 2000
/** etcd repeats some warnings many times per second while a peer is down. */
const REPEAT_INTERVAL_MS = 60_000

/** How etcd 3.4 ends when it applies the Raft entry with which a member of 3.6 or later announces itself. */
const UNKNOWN_ENTRY_PANIC = 'panic: not implemented'

/** Returns the remedy if etcd exited because its Raft log has an entry from a later version. No command helps, since every voter has it. */
export function unknownEntryRemedy(reason: string): string | undefined {
  return reason.includes(UNKNOWN_ENTRY_PANIC)
    ? 'etcd 3.4 cannot read what a voter with etcd 3.6 or later has written; install etcd 3.5 on every voter, and the cluster resumes with all its data'
    : undefined
}

/**
 * Returns the flag with which etcd accepts a peer from any source address. That address need not be the one in the peer's certificate, as
 * on a machine with several addresses or behind NAT. The check would protect nothing, because clients' certificates pass it too.
 */
export function anyPeerAddress(version: string): Record<string, boolean> {
  return { [`${isAtLeast(version, 3, 6) ? '' : 'experimental-'}peer-skip-client-san-verification`]: true }
}

export function etcdCommand(
  { managed, caFile, certFile, keyFile, quotaBytes }: NodeConfig['coordination']['etcd'],
  self: Voter,
  dataDir: string,
  { peers, token }: Bootstrap,
  overrides: Readonly<Record<string, string | boolean>> = {},
): string[] {
  const bound = (url: string): string => url.replace(`//${self.host}:`, `//${bindHost(self)}:`)
  const isSecure = caFile !== undefined
  const flags = {
    name: self.nodeId,
    'data-dir': dataDir,
    'listen-client-urls': bound(self.clientUrl),
    'advertise-client-urls': self.clientUrl,
    'listen-peer-urls': bound(self.peerUrl),
    'initial-advertise-peer-urls': self.peerUrl,
    'initial-cluster': peers.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(),
    'initial-cluster-state': token === undefined ? 'existing' : 'new',
    'initial-cluster-token': token,
    'strict-reconfig-check': true,
    'pre-vote': true,
    // No auto-compaction: the brokers' leader compacts, and each compaction scans the whole database.
    'quota-backend-bytes': managedQuotaBytes(quotaBytes),
    'enable-grpc-gateway': false,
    logger: 'zap',
    'log-level': 'warn',
    'client-cert-auth': isSecure,
    'trusted-ca-file': caFile,
    'cert-file': certFile,
    'key-file': keyFile,
    'peer-client-cert-auth': isSecure,
    'peer-trusted-ca-file': caFile,
    'peer-cert-file': certFile,
    'peer-key-file': keyFile,
    ...overrides,
  }
  const given = Object.entries(flags).filter(([, value]) => value !== undefined)
  // etcd may run in another working directory.
  const program = managed.program.includes('/') ? resolve(managed.program) : managed.program
  return [program, ...given.map(([flag, value]) => `--${flag}=${String(value)}`)]
}

/** One run of etcd, whose output goes to the node's log. */
export class EtcdProcess {
  /** Resolves with the reason for the exit. */
  readonly exited: Promise<string>
  readonly #child: ChildProcess
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #logged = new Set<string>()
  #loggedSinceMs = 0
  #lastLine = ''
  #fatalLine: string | undefined

  constructor(command: readonly string[], clock: Clock, logger: Logger, cwd?: string) {
    this.#clock = clock
    this.#logger = logger
    // Before 3.6, etcd keeps ten times as many Raft entries in memory. Unlike a flag, a variable is ignored once etcd drops it.
    const env = { ...etcdEnvironment(), ETCD_SNAPSHOT_COUNT: '10000' }
    const child = spawnGuarded(command, env, 'pipe', 0, cwd)
    this.#child = child
    this.exited = new Promise(resolve => {
      child.once('error', error => resolve(error.message))
      child.once('close', (code, signal) =>
        resolve(signal ?? `exit code ${String(code)}: ${this.#fatalLine ?? this.#lastLine}`),
      )
    })
    if (child.stderr) createInterface({ input: child.stderr }).on('line', line => this.#log(line))
  }

  get pid(): number | undefined {
    return this.#child.pid
  }

  async stop(): Promise<void> {
    this.#child.kill('SIGTERM')
    const timer = this.#clock.schedule(STOP_GRACE_MS, () => this.#child.kill('SIGKILL'))
    await this.exited
    timer.cancel()
  }

  #log(line: string): void {
    const { level, msg, error } = (tryParseJson(line) ?? {}) as Partial<Record<string, string>>
    const text = [msg ?? line, error].filter(part => part !== undefined).join(': ')
    this.#lastLine = text
    if (level === 'fatal' || level === 'panic' || line.startsWith('panic:')) this.#fatalLine ??= text
    if (this.#clock.now() - this.#loggedSinceMs > REPEAT_INTERVAL_MS) {
      this.#logged.clear()
      this.#loggedSinceMs = this.#clock.now()
    }
    if (msg === undefined || this.#logged.has(msg)) return
    this.#logged.add(msg)
    this.#logger.info('output of the etcd member', { event: 'etcd.output', etcdLevel: level, text })
  }
}
