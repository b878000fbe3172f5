/** `join --settings-from`: adapts the configuration of an existing node to a new machine. */
import { join } from 'node:path'
import { setupFailed } from '../errors.ts'
import { valueAt } from '../../src/config/config-keys.ts'
import { invalidConfig, resolveConfig } from '../../src/config/load-config.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import type { ClusterToken } from './cluster-token.ts'

/** `join` sets these keys itself. */
const IDENTITY_KEYS =
  /^(node\.(id|cluster|dataDir)|mesh\.(host|announce)|coordination\.etcd\.(ca|cert|key)File)$/
/** These depend on a machine's hardware or location. */
const MACHINE_KEYS =
  /^(node\.(zone|workers|dedicatedIndexWorker)|coordination\.etcd\.managed\.(dataDir|program))$/
const PATH_KEYS = /(File|\.file|\.secretsDir|\.jwks)$/
/** Bind addresses that mean the same on every machine. */
const PORTABLE_HOSTS = ['0.0.0.0', '::', '127.0.0.1', '::1', 'localhost']

export interface SettingsSource {
  readonly config: NodeConfig
  /** The keys that the file sets. */
  readonly keys: readonly string[]
}

export interface CopiedSettings {
  readonly values: Readonly<Record<string, unknown>>
  /** The machine-specific keys that the source sets, and `join` does not. */
  readonly skipped: readonly string[]
  /** The files and directories that `values` refer to. */
  readonly paths: readonly string[]
}

/** Reads the file once, so it may be a pipe. Throws SETUP_FAILED, or like `loadConfig`. */
export async function readSettings(file: string, { cluster }: ClusterToken): Promise<SettingsSource> {
  const { config, origins, crossFaults } = await resolveConfig({ file, env: {}, flags: {} })
  if (config.node.cluster !== cluster || config.coordination.etcd.managed.voters.length === 0)
    throw setupFailed(
      `${file} does not belong to the cluster "${cluster}"; pass the node.yaml of one of its nodes to --settings-from`,
    )
  if (crossFaults.length > 0) throw invalidConfig(crossFaults)
  const keys = [...origins].filter(([, origin]) => origin !== 'default').map(([key]) => key)
  return { config, keys }
}

/** Moves paths from the source node's directory to `dir`, and replaces that machine's bind addresses with `bound`. */
export function copySettings({ config, keys }: SettingsSource, dir: string, bound: string): CopiedSettings {
  const sourceDir = /^(.*\/)etcd\/node\.pem$/.exec(config.coordination.etcd.certFile ?? '')?.[1]
  const paths = new Set<string>()
  const adapt = (key: string, value: unknown): unknown => {
    if (key.startsWith('mqtt.listeners') && typeof value === 'object' && value !== null) {
      if (Array.isArray(value)) return value.map(item => adapt(key, item))
      return Object.fromEntries(
        Object.entries(value).map(([name, field]) => [name, adapt(`${key}.${name}`, field)]),
      )
    }
    if (typeof value !== 'string') return value
    if (key.endsWith('.host'))
      return value !== config.mesh.host && PORTABLE_HOSTS.includes(value) ? value : bound
    if (!PATH_KEYS.test(key) || /^https?:\/\//.test(value)) return value
    const isInside = sourceDir !== undefined && value.startsWith(sourceDir)
    const path = isInside ? join(dir, value.slice(sourceDir.length)) : value
    paths.add(path)
    return path
  }
  const copied = keys.filter(key => !IDENTITY_KEYS.test(key) && !MACHINE_KEYS.test(key))
  const values = Object.fromEntries(copied.map(key => [key, adapt(key, valueAt(config, key))]))
  // This section turns TLS on even without a key.
  if (config.auth.postgres.tls !== undefined && !keys.some(key => key.startsWith('auth.postgres.tls.')))
    values['auth.postgres.tls'] = {}
  return { values, skipped: keys.filter(key => MACHINE_KEYS.test(key)), paths: [...paths] }
}
