import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { placeOn, type Scope } from '../scope.ts'
import type { RunningBroker } from './broker-peer.ts'
import { freePorts } from './free-ports.ts'
import { allStarted, launch } from './launch.ts'

export function missingRabbitmq(): string | undefined {
  const isInstalled = spawnSync('sh', ['-c', 'command -v rabbitmq-server && command -v epmd']).status === 0
  return isInstalled ? undefined : 'rabbitmq-server or epmd is not on PATH; see https://www.rabbitmq.com'
}

/** Starts unpinned nodes with the MQTT plugin and default settings, and an Erlang port mapper of their own. Throws `BrokerStartError`. */
export async function startRabbitmqCluster(scope: Scope, count: number): Promise<RunningBroker[]> {
  const { directory } = scope
  const start = (name: string, command: string, args: string[], port: number) =>
    launch({ ...placeOn(scope, 'unpinned'), name, command, args, port, startTimeoutMs: 120_000 })
  const [epmdPort = 0, ...ports] = await freePorts(1 + 2 * count)
  scope.own(await start('epmd', 'epmd', ['-address', '127.0.0.1', '-port', String(epmdPort)], epmdPort))
  writeFileSync(join(directory, 'plugins'), '[rabbitmq_mqtt].')
  const names = Array.from({ length: count }, (_, i) => `rabbit${i}@localhost`)
  const starts = names.map((name, i) => {
    const [port = 0, distributionPort = 0] = ports.slice(2 * i)
    const file = join(directory, `${name}.conf`)
    const lines = [
      'listeners.tcp = none',
      `mqtt.listeners.tcp.1 = 127.0.0.1:${port}`,
      'distribution.listener.interface = 127.0.0.1',
      'log.console.level = error',
      'log.file = false',
      'cluster_formation.peer_discovery_backend = classic_config',
      ...names.map((member, n) => `cluster_formation.classic_config.nodes.${n + 1} = ${member}`),
    ]
    writeFileSync(file, `${lines.join('\n')}\n`)
    const environment = [
      `HOME=${directory}`,
      `ERL_EPMD_PORT=${epmdPort}`,
      `RABBITMQ_NODENAME=${name}`,
      `RABBITMQ_CONFIG_FILE=${file}`,
      `RABBITMQ_DIST_PORT=${distributionPort}`,
      `RABBITMQ_MNESIA_BASE=${join(directory, name)}`,
      `RABBITMQ_LOG_BASE=${directory}`,
      `RABBITMQ_ENABLED_PLUGINS_FILE=${join(directory, 'plugins')}`,
      // Makes the start script exec the server, so that signals reach it.
      'RUNNING_UNDER_SYSTEMD=true',
    ]
    return start(name, 'env', [...environment, 'rabbitmq-server'], port)
  })
  return allStarted(scope, starts)
}
