import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Scope, placeOn } from '../scope.ts'
import type { BrokerPeer, RunningBroker, StartOptions } from './broker-peer.ts'
import { acceptsClients } from './capabilities.ts'
import { freePorts } from './free-ports.ts'
import { allStarted, launch } from './launch.ts'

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

/** Starts a cluster of unpinned servers, and waits until all accept clients. Throws `BrokerStartError`. */
export async function startNatsCluster(scope: Scope, count: number): Promise<RunningBroker[]> {
  const ports = await freePorts(count)
  const routes = ports.map(port => `nats://127.0.0.1:${port}`).join(', ')
  const starts = ports.map((port, i) => {
    const cluster = `cluster { name: bench, listen: "127.0.0.1:${port}", routes: [${routes}] }`
    return startServer(placeOn(scope, 'unpinned'), `nats-${i}`, [cluster])
  })
  return allStarted(scope, starts)
}
