/** Checks and starts the etcd executable, for a voter and for `grapevine dev`. */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { promisify } from 'node:util'
import { isSupportedVersion } from '../../coordination/etcd/etcd-versions.ts'
import { GrapevineError, systemErrorCode } from '../../core/errors.ts'
import type { NodeConfig } from '../config/schema.ts'
import { etcdEnvironment } from '../system/etcd-environment.ts'

const VERSION_TIMEOUT_MS = 30_000
const HOW_TO_INSTALL =
  'install etcd 3.4 or later on PATH (on Debian or Ubuntu: apt-get install etcd-server; elsewhere see https://etcd.io/docs/latest/install)'

/**
 * Returns the program's version. Throws ETCD_NOT_FOUND or ETCD_UNSUPPORTED. `alternative` is the caller's remedy besides installing etcd.
 */
export async function checkProgram(program: string, alternative: string): Promise<string> {
  const remedy = `${HOW_TO_INSTALL}, or ${alternative}`
  const options = { env: etcdEnvironment(), timeout: VERSION_TIMEOUT_MS }
  const { stdout } = await promisify(execFile)(program, ['--version'], options).catch((error: unknown) => {
    const reason = systemErrorCode(error) ?? 'it fails with --version'
    throw new GrapevineError('ETCD_NOT_FOUND', `cannot run ${program} (${reason}); ${remedy}`)
  })
  const version = /^etcd Version: (\S+)/m.exec(stdout)?.[1]
  if (version === undefined) throw new GrapevineError('ETCD_NOT_FOUND', `${program} is not etcd; ${remedy}`)
  if (!isSupportedVersion(version))
    throw new GrapevineError('ETCD_UNSUPPORTED', `${program} is etcd ${version}, which is too old; ${remedy}`)
  return version
}

/** Returns the version of a voter's program, which may be replaced while the node runs. Throws like `checkProgram`. */
export function programVersion({ managed }: NodeConfig['coordination']['etcd']): Promise<string> {
  return checkProgram(managed.program, 'set coordination.etcd.managed.program')
}

/**
 * Replaces a shell with etcd, beside a subshell that kills their process group `graceSeconds` after stdin closes. The kernel closes stdin
 * when this process ends, even by SIGKILL, so etcd is never orphaned. The separate group also keeps Ctrl-C from stopping etcd first.
 */
export function spawnGuarded(
  command: readonly string[],
  env: NodeJS.ProcessEnv,
  stderr: 'pipe' | number,
  graceSeconds = 0,
  cwd?: string,
): ChildProcess {
  const guard = `exec 3<&0; (read -r _ <&3; kill -0 $$ && sleep ${graceSeconds}; kill -9 0) 2>/dev/null & exec "$@" 3<&- </dev/null`
  return spawn('/bin/sh', ['-c', guard, 'etcd-guard', ...command], {
    detached: true,
    stdio: ['pipe', 'ignore', stderr],
    env,
    cwd,
  })
}
