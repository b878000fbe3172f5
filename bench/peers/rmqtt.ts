import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { placeOn, type Scope } from '../scope.ts'
import type { RunningBroker } from './broker-peer.ts'
import { acceptsClients } from './capabilities.ts'
import { freePorts } from './free-ports.ts'
import { allStarted, launch } from './launch.ts'

const START_TIMEOUT_MS = 120_000

export function missingRmqtt(): string | undefined {
  const isInstalled = spawnSync('rmqttd', ['--version']).status === 0
  return isInstalled ? undefined : 'rmqttd is not on PATH; see https://github.com/rmqtt/rmqtt'
}

/**
 * Starts unpinned nodes that form a Raft cluster, and keep sessions and retained messages in memory. The configuration is that of
 * RMQTT 0.25. Throws `BrokerStartError`.
 */
export async function startRmqttCluster(scope: Scope, count: number): Promise<RunningBroker[]> {
  const [mqttPorts, rpcPorts, raftPorts] = [
    await freePorts(count),
    await freePorts(count),
    await freePorts(count),
  ]
  const pluginDirectory = join(scope.directory, 'rmqtt-plugins')
  const plugins = {
    'rmqtt-cluster-raft': {
      leader_id: 1,
      node_grpc_addrs: members(rpcPorts),
      raft_peer_addrs: members(raftPorts),
    },
    'rmqtt-retainer': { 'storage.type': 'ram' },
    'rmqtt-shared-subscription': {},
    'rmqtt-acl': { rules: [['allow', 'all']] },
    'rmqtt-counter': {},
  }
  mkdirSync(pluginDirectory)
  for (const [name, settings] of Object.entries(plugins))
    writeToml(join(pluginDirectory, `${name}.toml`), settings)
  const starts = mqttPorts.map((port, index) => {
    const name = `rmqtt-${index}`
    const file = join(scope.directory, `${name}.toml`)
    writeToml(file, {
      'node.id': index + 1,
      'rpc.server_addr': `127.0.0.1:${rpcPorts[index]}`,
      'listener.tcp.external.addr': `127.0.0.1:${port}`,
      'listener.tcp.external.allow_anonymous': true,
      'log.level': 'warn',
      'log.to': 'console',
      'plugins.dir': pluginDirectory,
      'plugins.default_startups': Object.keys(plugins),
      // By default, every node would open this API on port 6060 of all interfaces.
      'plugins.disabled_default_startups': ['rmqtt-http-api'],
    })
    return launch({
      ...placeOn(scope, 'unpinned'),
      name,
      command: 'rmqttd',
      args: ['--config', file],
      port,
      isReady: () => acceptsClients(port),
      startTimeoutMs: START_TIMEOUT_MS,
    })
  })
  return allStarted(scope, starts)
}

/** Returns `ID@ADDRESS` for each node. Node ids start at 1. */
function members(ports: readonly number[]): string[] {
  return ports.map((port, index) => `${index + 1}@127.0.0.1:${port}`)
}

/** The values must be strings, numbers, booleans or arrays, whose JSON form is also valid TOML. */
function writeToml(file: string, settings: object): void {
  const lines = Object.entries(settings).map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`)
  writeFileSync(file, lines.join(''))
}
