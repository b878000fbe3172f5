/** Derives a node's configuration from the cluster token and the flags. Writes nothing. */
import { lookup } from 'node:dns/promises'
import { isIPv4, isIPv6 } from 'node:net'
import { join, resolve } from 'node:path'
import { GrapevineError } from '../../core/errors.ts'
import { parseVoter, votersOf } from '../../src/config/etcd-voters.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import { bindHost } from '../../src/managed-etcd/voter-ports.ts'
import { reservePort } from '../../src/workers/reserve-port.ts'
import { UsageError } from '../errors.ts'
import type { ClusterToken } from './cluster-token.ts'
import { copySettings, readSettings, type CopiedSettings } from './copied-settings.ts'

export const VOTERS_KEY = 'coordination.etcd.managed.voters'

export interface SetupOptions {
  /** An absolute path. */
  readonly dir: string
  readonly tokenFile: string
  /** Replaces the token's voters. */
  readonly voters?: string | undefined
  readonly host?: string | undefined
  /** Names for the TLS certificate, besides those in the token. */
  readonly tlsNames?: readonly string[]
  /** The configuration file of an existing node. */
  readonly settingsFrom?: string | undefined
  /** Configuration flags, by key. */
  readonly flags: Readonly<Record<string, string | boolean>>
}

export interface NodePlan {
  readonly dir: string
  /** The name or address at which clients and other nodes reach the node. */
  readonly host: string
  /** The other names under which clients reach the node, such as that of a load balancer. */
  readonly tlsNames: readonly string[]
  readonly isVoter: boolean
  readonly copied: CopiedSettings | undefined
  readonly config: NodeConfig
  /** The keys of `config` that the configuration file must set. */
  readonly keys: readonly string[]
}

/** Throws CONFIG_INVALID, ADDRESS_UNAVAILABLE or a UsageError. */
export async function planNode(token: ClusterToken, options: SetupOptions): Promise<NodePlan> {
  const { dir, settingsFrom, tlsNames = [] } = options
  const flags = { ...withAbsolutePaths(options.flags), [VOTERS_KEY]: options.voters }
  const load = async (presets: Record<string, unknown>): Promise<NodeConfig> =>
    (await loadConfig({ env: {}, flags, presets, flagNames: new Map([[VOTERS_KEY, '--voters']]) })).config
  const source = settingsFrom === undefined ? undefined : await readSettings(settingsFrom, token)
  // Copied settings replace the secured defaults entirely, so that an admin token that was removed does not return.
  const settingsFor = (bound: string) => {
    const copied = source && copySettings(source, dir, bound)
    return {
      copied,
      settings: nodeSettings(token, dir, copied?.values ?? securedSettings(token, dir, bound)),
    }
  }
  const draft = await load(settingsFor('127.0.0.1').settings)
  const host = hostOf(draft, options.host)
  const bound = await listenHost(draft.node.id, host)
  const { copied, settings } = settingsFor(bound)
  const presets = {
    ...settings,
    'mesh.host': bound,
    ...(bound !== host && { 'mesh.announce': [hostAndPort(host, draft.mesh.port)] }),
  }
  return {
    dir,
    host,
    tlsNames: [...new Set([...(token.tlsNames ?? []), ...tlsNames])],
    copied,
    isVoter: voterHost(draft) !== undefined,
    config: await load(presets),
    keys: ['node.id', ...Object.keys({ ...presets, ...flags })],
  }
}

export function voterHost({ node, coordination }: NodeConfig): string | undefined {
  return votersOf(coordination.etcd).find(({ nodeId }) => nodeId === node.id)?.host
}

/** Returns a voter's host, or else `given`, the value of `--host`. Throws a UsageError. */
export function hostOf(config: NodeConfig, given: string | undefined): string {
  const { id } = config.node
  const listed = voterHost(config)
  if (given === undefined) {
    if (listed !== undefined) return listed
    throw new UsageError(
      `${id} is not among the voters (${config.coordination.etcd.managed.voters.join()}); ` +
        'add --host with its address, or make it a voter with --voters',
    )
  }
  const parsed = parseVoter(`${id}=${isIPv6(given) ? `[${given}]` : given}`)
  if (parsed === undefined || parsed.port !== undefined)
    throw new UsageError(`--host must be a host name or an IP address, without a port, got "${given}"`)
  if (listed !== undefined && listed !== parsed.host)
    throw new UsageError(
      `${id} is a voter at ${listed}; to move it, change the list of voters instead of --host`,
    )
  return parsed.host
}

export function hostAndPort(host: string, port: number): string {
  return `${isIPv6(host) ? `[${host}]` : host}:${port}`
}

function securedSettings(token: ClusterToken, dir: string, bound: string): Record<string, unknown> {
  return {
    'mqtt.enabled': false,
    'mqtt.tls.host': bound,
    'mqtt.tls.port': 8883,
    'mqtt.tls.certFile': join(dir, 'tls/node.pem'),
    'mqtt.tls.keyFile': join(dir, 'tls/node.key'),
    'auth.directory': true,
    'admin.host': bound,
    'admin.token': token.adminToken,
    'admin.tls.certFile': join(dir, 'tls/node.pem'),
    'admin.tls.keyFile': join(dir, 'tls/node.key'),
    'coordination.store': 'etcd',
    [VOTERS_KEY]: token.voters,
  }
}

function nodeSettings(
  token: ClusterToken,
  dir: string,
  shared: CopiedSettings['values'],
): Record<string, unknown> {
  return {
    'node.cluster': token.cluster,
    'node.dataDir': join(dir, 'data'),
    ...shared,
    'coordination.etcd.caFile': join(dir, 'etcd/ca.pem'),
    'coordination.etcd.certFile': join(dir, 'etcd/node.pem'),
    'coordination.etcd.keyFile': join(dir, 'etcd/node.key'),
  }
}

/** The node may start in any working directory. */
function withAbsolutePaths(flags: SetupOptions['flags']): SetupOptions['flags'] {
  return Object.fromEntries(
    Object.entries(flags).map(([key, value]) => {
      const text = String(value)
      const isPath = key.endsWith('.program') ? text.includes('/') : key.endsWith('.dataDir') && text !== ''
      return [key, isPath ? resolve(text) : value]
    }),
  )
}

/** Returns the bind address for `host`. Refuses the host of another machine, whose etcd member this node would otherwise replace. */
async function listenHost(nodeId: string, host: string): Promise<string> {
  const addresses = (await lookup(host, { all: true }).catch(() => [])).map(({ address }) => address)
  const binds = await Promise.allSettled(addresses.map(address => reservePort(address, 0)))
  const isLocal = binds.some(({ status }) => status === 'fulfilled')
  const fault =
    addresses.length === 0
      ? 'cannot be resolved'
      : 'is not this machine (behind NAT, use the private address)'
  if (!isLocal)
    throw new GrapevineError(
      'ADDRESS_UNAVAILABLE',
      `${host}, the host of ${nodeId}, ${fault}; ` +
        'check --node.id and the token, or correct the host with --voters or --host',
    )
  const bound = bindHost({ host })
  return bound === host || addresses.some(isIPv4) ? bound : '::'
}
