import { closeSync, openSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pause } from '../../core/backoff.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { onChildExit } from '../../src/system/child-exit.ts'
import { checkProgram, spawnGuarded } from '../../src/managed-etcd/etcd-program.ts'
import { reservePort } from '../../src/workers/reserve-port.ts'
import { SupervisedProcess, type ProcessHandle } from '../../src/workers/supervised-process.ts'

/** An etcd server started for one `dev` cluster. */
export interface PrivateEtcd {
  /** Client URL. */
  readonly url: string
  /** Resolves when etcd is healthy; rejects on timeout or if it is stopped first. */
  readonly healthy: Promise<void>
  stop(): Promise<void>
}

const HEALTHY_WITHIN_MS = 30_000
const HEALTH_CHECK_INTERVAL_MS = 50
const STOP_GRACE_MS = 5000
/** How long etcd keeps running after the `dev` process has died, so that the nodes can leave the cluster. */
const ORPHAN_GRACE_SECONDS = 1.5

/**
 * Starts etcd from PATH on free loopback ports, with its data in `root/etcd` and its log in `root/etcd.log`, and
 * restarts it if it exits. Throws like `checkProgram`.
 */
export async function startPrivateEtcd(root: string, clock: Clock, logger: Logger): Promise<PrivateEtcd> {
  await checkProgram('etcd', 'use a running etcd with --etcd URL')
  const url = `http://127.0.0.1:${await reservePort('127.0.0.1', 0)}`
  const args = etcdArguments(join(root, 'etcd'), url)
  const logFile = join(root, 'etcd.log')
  const start = (): ProcessHandle => spawnEtcd(args, logFile)
  const supervisor = new SupervisedProcess(clock, start, (how, _pid, restartInMs) =>
    logger.warn('the private etcd exited; restarting it', {
      event: 'dev.etcd-exited',
      how,
      restartInMs,
      log: logFile,
    }),
  )
  supervisor.run()
  let isStopping = false
  return {
    url,
    healthy: waitUntilHealthy(url, clock, logFile, () => isStopping),
    stop: async () => {
      isStopping = true
      await supervisor.stop(STOP_GRACE_MS)
    },
  }
}

function etcdArguments(dataDir: string, clientUrl: string): string[] {
  // A single-member cluster never dials a peer, so any free port will do.
  const peerUrl = 'http://127.0.0.1:0'
  return [
    ['--name', 'grapevine-dev'],
    ['--data-dir', dataDir],
    ['--listen-client-urls', clientUrl],
    ['--advertise-client-urls', clientUrl],
    ['--listen-peer-urls', peerUrl],
    ['--initial-advertise-peer-urls', peerUrl],
    ['--initial-cluster', `grapevine-dev=${peerUrl}`],
    ['--logger', 'zap'],
    ['--log-level', 'warn'],
  ].flat()
}

function spawnEtcd(args: readonly string[], logFile: string): ProcessHandle {
  const log = openSync(logFile, 'w')
  const env = { ...process.env, ETCD_UNSUPPORTED_ARCH: process.arch }
  const child = spawnGuarded(['etcd', ...args], env, log, ORPHAN_GRACE_SECONDS)
  closeSync(log)
  return {
    pid: child.pid,
    requestStop: () => void child.kill('SIGTERM'),
    kill: () => void child.kill('SIGKILL'),
    onExit: listener => onChildExit(child, listener),
  }
}

async function waitUntilHealthy(
  url: string,
  clock: Clock,
  logFile: string,
  isStopping: () => boolean,
): Promise<void> {
  const deadline = clock.now() + HEALTHY_WITHIN_MS
  while (!(await isHealthy(url))) {
    if (isStopping()) throw new Error('the private etcd was stopped before it answered')
    if (clock.now() > deadline) {
      const lastLine = (await readFile(logFile, 'utf8').catch(() => '')).trimEnd().split('\n').at(-1) ?? ''
      const ending = lastLine === '' ? '' : `, which ends with: ${lastLine}`
      throw new GrapevineError(
        'ETCD_UNREACHABLE',
        `the private etcd did not answer in ${HEALTHY_WITHIN_MS / 1000} s; see ${logFile}${ending}`,
      )
    }
    await pause(clock, HEALTH_CHECK_INTERVAL_MS)
  }
}

async function isHealthy(url: string): Promise<boolean> {
  try {
    const response = await fetch(`${url}/health`, { signal: AbortSignal.timeout(1000) })
    const answer = (await response.json()) as { health?: unknown }
    return answer.health === 'true' || answer.health === true
  } catch {
    return false
  }
}
