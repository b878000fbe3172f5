import { spawn, type ChildProcess } from 'node:child_process'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { EtcdEndpoint } from '../../coordination/etcd/etcd-endpoints.ts'
import { polling } from './polling.ts'

/** A private etcd on free loopback ports, in a temporary directory. */
export interface PrivateEtcd {
  /** Client URL. */
  readonly url: string
  /** Kills the server as `kill -9` does and waits until it is gone. */
  kill(): Promise<void>
  /** Starts the server again after `kill`, with the same ports and data, and waits until it is healthy. */
  restart(): Promise<void>
  /** Like `restart`, but without the data. */
  restartEmpty(): Promise<void>
  /** Pauses the process and resolves once it has stopped. */
  pause(): Promise<void>
  resume(): void
  /** Kills the server and removes its data. Idempotent. */
  close(): Promise<void>
}

export interface PrivateEtcdOptions {
  /** PEM files that enable TLS. Clients must present a certificate signed by the CA in `caFile`. */
  readonly tls?: { readonly caFile: string; readonly certFile: string; readonly keyFile: string }
  /** Additional etcd flags. */
  readonly flags?: readonly string[]
}

/** Several members of one etcd cluster. */
export interface PrivateEtcdCluster {
  readonly members: readonly PrivateEtcd[]
  readonly urls: readonly string[]
  close(): Promise<void>
}

export async function startPrivateEtcd(options: PrivateEtcdOptions = {}): Promise<PrivateEtcd> {
  const [ports] = await memberPorts(1)
  return startMember('test', ports as MemberPorts, `test=${peerUrlOf(ports as MemberPorts)}`, options)
}

/** Adds a learner, a non-voting member that replicates data, to the given etcd cluster. */
export async function startLearner({ url }: PrivateEtcd): Promise<PrivateEtcd> {
  const [ports] = (await memberPorts(1)) as [MemberPorts]
  const endpoint = new EtcdEndpoint(url, {})
  try {
    const { members } = await endpoint.client.cluster.memberAdd({
      peerURLs: [peerUrlOf(ports)],
      isLearner: true,
    })
    const initialCluster = members
      .map(({ name, peerURLs }) => `${name || 'learner'}=${peerURLs[0]}`)
      .join(',')
    const flags = ['--initial-cluster-state', 'existing']
    return await startMember('learner', ports, initialCluster, { flags })
  } finally {
    endpoint.client.close()
  }
}

/** Resolves when all members serve. */
export async function startPrivateEtcdCluster(size: number): Promise<PrivateEtcdCluster> {
  const all = await memberPorts(size)
  const initialCluster = all.map((ports, i) => `m${i}=${peerUrlOf(ports)}`).join(',')
  // These are etcd's default timeouts. With shorter ones, a member stalled by a slow machine would start an election.
  const options = { flags: ['--heartbeat-interval', '100', '--election-timeout', '1000'] }
  const starting = all.map((ports, i) => startMember(`m${i}`, ports, initialCluster, options))
  const started = await Promise.allSettled(starting)
  const members = started.flatMap(result => (result.status === 'fulfilled' ? [result.value] : []))
  const close = async (): Promise<void> => {
    await Promise.all(members.map(member => member.close()))
  }
  const failed = started.find(result => result.status === 'rejected')
  if (failed !== undefined) {
    await close()
    throw failed.reason
  }
  return { members, urls: members.map(member => member.url), close }
}

interface MemberPorts {
  readonly client: number
  readonly peer: number
  readonly health: number
}

async function memberPorts(count: number): Promise<MemberPorts[]> {
  const ports = await freePorts(count * 3)
  return Array.from({ length: count }, (_, i) => {
    const [client, peer, health] = ports.slice(i * 3, i * 3 + 3) as [number, number, number]
    return { client, peer, health }
  })
}

function peerUrlOf({ peer }: MemberPorts): string {
  return `http://127.0.0.1:${peer}`
}

async function startMember(
  name: string,
  ports: MemberPorts,
  initialCluster: string,
  { tls, flags = [] }: PrivateEtcdOptions,
): Promise<PrivateEtcd> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-etcd-'))
  const url = `${tls === undefined ? 'http' : 'https'}://127.0.0.1:${ports.client}`
  const peerUrl = peerUrlOf(ports)
  // Health checks use a plain HTTP port, because the client port may use TLS.
  const healthUrl = `http://127.0.0.1:${ports.health}`
  const options = [
    ['--name', name],
    ['--data-dir', join(directory, 'data')],
    ['--listen-client-urls', url],
    ['--advertise-client-urls', url],
    ['--listen-metrics-urls', healthUrl],
    ['--listen-peer-urls', peerUrl],
    ['--initial-advertise-peer-urls', peerUrl],
    ['--initial-cluster', initialCluster],
    ['--log-level', 'error'],
    tls === undefined
      ? []
      : [
          '--cert-file',
          tls.certFile,
          '--key-file',
          tls.keyFile,
          '--trusted-ca-file',
          tls.caFile,
          '--client-cert-auth',
        ],
    flags,
  ].flat()

  let server: ChildProcess | undefined
  // A test run that ends early must not leave a server behind.
  const killAtExit = (): void => void server?.kill('SIGKILL')
  process.once('exit', killAtExit)

  const start = async (): Promise<void> => {
    server = spawn('etcd', options, {
      stdio: 'ignore',
      env: { ...process.env, ETCD_UNSUPPORTED_ARCH: process.arch },
    })
    let failure: string | undefined
    server.once('error', error => (failure = error.message))
    server.once('exit', code => (failure ??= `it exited with code ${code}`))
    for (let attempt = 0; !(await isHealthy(healthUrl)); attempt++) {
      if (failure !== undefined || attempt > 300)
        throw new Error(`etcd did not start: ${failure ?? 'not healthy in time'}`)
      await delay(50)
    }
  }
  const kill = async (): Promise<void> => {
    const dying = server
    server = undefined
    if (dying === undefined || dying.exitCode !== null || dying.signalCode !== null) return
    await new Promise(resolve => {
      dying.once('exit', resolve)
      dying.kill('SIGKILL')
    })
  }
  const close = async (): Promise<void> => {
    process.off('exit', killAtExit)
    await kill()
    await rm(directory, { recursive: true, force: true })
  }

  try {
    await start()
  } catch (error) {
    await close()
    throw error
  }
  return {
    url,
    kill,
    restart: start,
    restartEmpty: () => rm(join(directory, 'data'), { recursive: true }).then(start),
    pause: async () => {
      server?.kill('SIGSTOP')
      await polling({ intervalMs: 5 }).until(async () => server === undefined || (await isStopped(server)))
    },
    resume: () => void server?.kill('SIGCONT'),
    close,
  }
}

function delay(ms: number): Promise<void> {
  return new Promise(resolve => setTimeout(resolve, ms))
}

/** True if the process is in state T (stopped). In /proc/PID/stat, the state follows the parenthesized program name. */
async function isStopped({ pid }: ChildProcess): Promise<boolean> {
  return (await readFile(`/proc/${pid}/stat`, 'utf8')).includes(') T ')
}

async function isHealthy(url: string): Promise<boolean> {
  try {
    const response = await fetch(`${url}/health`, { signal: AbortSignal.timeout(500) })
    return response.ok && (await response.text()).includes('true')
  } catch {
    return false
  }
}
