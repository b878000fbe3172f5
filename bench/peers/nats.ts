import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BrokerPeer, RunningBroker, StartOptions } from './broker-peer.ts'
import { acceptsClients } from './capabilities.ts'
import { freePorts } from './free-ports.ts'
import { launch } from './launch.ts'

/** The NATS server from PATH, through its MQTT port. */
export const nats: BrokerPeer = {
  name: 'nats',
  settings:
    'the MQTT 3.1.1 port, not the NATS protocol; JetStream with default settings, which does not wait for fsync',

  check() {
    const { error, stdout } = spawnSync('nats-server', ['--version'], { encoding: 'utf8' })
    const version = /nats-server: v(\S+)/.exec(error === undefined ? stdout : '')?.[1]
    if (version !== undefined) return { version }
    return {
      missing:
        'nats-server is not installed; go install github.com/nats-io/nats-server/v2@latest, and have its folder on PATH',
    }
  },

  start: async options => await startServer(options, 'bench', []),
}

type ServerOptions = Pick<StartOptions, 'core' | 'directory' | 'signal'>

async function startServer(
  { core, directory, signal }: ServerOptions,
  name: string,
  cluster: readonly string[],
): Promise<RunningBroker> {
  const [port = 0, ownPort = 0] = await freePorts(2)
  const file = join(directory, `${name}.conf`)
  const lines = [
    `server_name: ${name}`,
    `listen: "127.0.0.1:${ownPort}"`,
    `jetstream { store_dir: ${JSON.stringify(join(directory, name))} }`,
    `mqtt { listen: "127.0.0.1:${port}" }`,
    ...cluster,
  ]
  writeFileSync(file, `${lines.join('\n')}\n`)
  const isReady = async (): Promise<boolean> => await acceptsClients(port)
  return await launch({ name, command: 'nats-server', args: ['-c', file], core, port, signal, isReady })
}

/** Runs `use` with a temporary cluster; see `startNatsCluster`. */
export async function withNatsCluster<T>(
  cores: readonly (number | null)[],
  signal: AbortSignal,
  use: (servers: readonly RunningBroker[]) => Promise<T>,
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-bench-nats-'))
  let servers: readonly RunningBroker[] = []
  try {
    servers = await startNatsCluster(cores, { directory, signal })
    return await use(servers)
  } finally {
    await Promise.all(servers.map(server => server.stop()))
    await rm(directory, { recursive: true, force: true })
  }
}

/** Starts a cluster with one server per entry of `cores` and waits until all accept clients. Throws `BrokerStartError`. */
async function startNatsCluster(
  cores: readonly (number | null)[],
  options: Omit<ServerOptions, 'core'>,
): Promise<RunningBroker[]> {
  const ports = await freePorts(cores.length)
  const routes = ports.map(port => `nats://127.0.0.1:${port}`).join(', ')
  const started = await Promise.allSettled(
    cores.map((core, i) =>
      startServer({ ...options, core }, `nats-${i}`, [
        `cluster { name: bench, listen: "127.0.0.1:${ports[i]}", routes: [${routes}] }`,
      ]),
    ),
  )
  const servers = started.flatMap(result => (result.status === 'fulfilled' ? [result.value] : []))
  const failed = started.find(result => result.status === 'rejected')
  if (failed === undefined) return servers
  await Promise.all(servers.map(server => server.stop()))
  throw failed.reason
}
