import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { packageDirectory, packageVersion } from '../../src/config/package-version.ts'
import { type Scope, type CoreRole, placeOn } from '../scope.ts'
import type { BrokerPeer, RunningBroker, StartOptions } from './broker-peer.ts'
import { freePorts } from './free-ports.ts'
import { collectingNodeArgs, launch, type LaunchOptions, respondsOk } from './launch.ts'

export const launcherPath = join(packageDirectory(), 'bin', 'grapevine.js')

/** One Grapevine node, started as an operator would start it. */
export const grapevine: BrokerPeer = {
  name: 'grapevine',
  settings: 'grapevine start, embedded coordination, 1000 in flight, log level warn; otherwise the defaults',
  hasTls: true,
  hasWebSocket: true,

  check: () => ({ version: packageVersion() }),

  async start(options) {
    return await startNode({
      ...options,
      id: 'bench',
      configuration: {
        coordination: { store: 'embedded' },
        sessions: { inflightMax: 1000 },
        ...(options.storageSync === undefined ? {} : { storage: { sync: options.storageSync } }),
      },
    })
  },
}

export interface NodeStart
  extends
    Pick<StartOptions, 'core' | 'directory' | 'signal' | 'certificate' | 'tlsEngine' | 'isWebSocket'>,
    Pick<LaunchOptions, 'startTimeoutMs' | 'onOutput' | 'env'> {
  id: string
  workers?: number
  dedicatedIndexWorker?: boolean
  /** Configuration sections; each replaces the bench's default section of the same name. */
  configuration: object
  /** Keys that are added to the bench's `mqtt` section. */
  mqtt?: object
}

/** A running Grapevine node in its own process, listening on loopback. */
export interface StartedNode extends RunningBroker {
  readonly adminUrl: string
  readonly dataDir: string
}

/** Starts a node as an operator would. Throws `BrokerStartError`. */
export async function startNode(options: NodeStart): Promise<StartedNode> {
  const { id, directory, workers, dedicatedIndexWorker, certificate } = options
  const [port = 0, adminPort = 0, tlsPort = 0, webSocketPort = 0] = await freePorts(4)
  const file = join(directory, `${id}.yaml`)
  const configuration = {
    node: { id, cluster: 'bench', dataDir: join(directory, id), workers, dedicatedIndexWorker },
    mqtt: {
      host: '127.0.0.1',
      port,
      ...(certificate && {
        tls: { host: '127.0.0.1', port: tlsPort, engine: options.tlsEngine, ...certificate },
      }),
      ...(options.isWebSocket === true && {
        [certificate ? 'wss' : 'ws']: { host: '127.0.0.1', port: webSocketPort },
      }),
      ...options.mqtt,
    },
    mesh: { host: '127.0.0.1', port: 0 },
    admin: { host: '127.0.0.1', port: adminPort },
    auth: { anonymous: true },
    log: { level: 'warn' },
    ...options.configuration,
  }
  writeFileSync(file, stringify(configuration))
  const broker = await launch({
    ...options,
    name: id === 'bench' ? 'grapevine' : `grapevine ${id}`,
    command: process.execPath,
    args: [...collectingNodeArgs(), launcherPath, 'start', '--config', file],
    port,
    collectsOnSignal: true,
    isReady: () => respondsOk(`http://127.0.0.1:${adminPort}/ready`),
  })
  return {
    ...broker,
    tlsPort,
    webSocketPort,
    adminUrl: `http://127.0.0.1:${adminPort}`,
    dataDir: configuration.node.dataDir,
  }
}

/** Starts a node that stops when the scope ends. Nodes of one scope need different ids. */
export async function ownNode(
  scope: Scope,
  configuration: object,
  { on = 'broker', id = 'bench', ...options }: { on?: CoreRole } & Partial<NodeStart> = {},
): Promise<StartedNode> {
  return scope.own(await startNode({ ...placeOn(scope, on), id, configuration, ...options }))
}

/** Starts a node that has `workers` workers, all on the broker core. */
export function startWithWorkers(scope: Scope, workers: number): Promise<StartedNode> {
  return ownNode(scope, { sessions: { inflightMax: 1000 } }, { id: `bench-${workers}`, workers })
}
