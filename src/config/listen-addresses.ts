import { isIPv6 } from 'node:net'
import type { NodeConfig } from './schema.ts'
import { workerCount } from './worker-count.ts'

export interface ListenAddress {
  /** The configuration key that sets it. */
  readonly path: string
  /** Set for an entry of `mqtt.listeners`. */
  readonly name?: string
  readonly host: string
  /** 0 picks a free port. */
  readonly port: number
}

/** Returns every configured port, even the mesh port that a standalone node never binds. With etcd, workers use consecutive mesh ports. */
export function listenAddresses(config: NodeConfig): ListenAddress[] {
  const { mqtt, mesh, admin, coordination } = config
  const meshPorts = mesh.port === 0 || coordination.store === 'embedded' ? 1 : workerCount(config)
  const all = { mqtt, 'mqtt.tls': mqtt.tls, 'mqtt.ws': mqtt.ws, 'mqtt.wss': mqtt.wss, mesh, admin }
  return [
    ...Object.entries(all).flatMap(([section, keys]) => {
      const { host, port } = keys
      const isDisabled = 'enabled' in keys && !keys.enabled
      return port === undefined || isDisabled ? [] : [{ path: `${section}.port`, host, port }]
    }),
    ...Array.from({ length: meshPorts - 1 }, (_, index) => {
      return { path: 'mesh.port', host: mesh.host, port: mesh.port + index + 1 }
    }),
    ...mqtt.listeners.map(({ name, host, port }) => ({ path: 'mqtt.listeners', name, host, port })),
  ]
}

/** Returns the ports that a node needs, also while a worker is restarting. `config` is that of one of its `workers`. */
export function reservedPorts(config: NodeConfig, workers: readonly string[] = [config.node.id]): number[] {
  const firstMeshPort = config.mesh.port - workers.indexOf(config.node.id)
  return [
    ...listenAddresses(config).map(({ port }) => port),
    ...workers.map((_, index) => firstMeshPort + index),
  ]
}

/** Returns the listener's name for error messages. */
export function labelOf({ path, name }: ListenAddress): string {
  return name === undefined ? path : `${path} (${name})`
}

/** True if two listeners cannot both be bound. Host names are compared as text, not resolved. */
export function collide(a: Pick<ListenAddress, 'host' | 'port'>, b: typeof a): boolean {
  if (a.port === 0 || a.port !== b.port) return false
  return a.host === b.host || covers(a.host, b.host) || covers(b.host, a.host)
}

function covers(wildcard: string, host: string): boolean {
  return wildcard === '::' || (wildcard === '0.0.0.0' && !isIPv6(host))
}
