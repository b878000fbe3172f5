import { join } from 'node:path'
import { collide, labelOf, listenAddresses, type ListenAddress } from '../../src/config/listen-addresses.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import { connectorSchema } from '../../src/connectors/types/connector-types.ts'
import { configError } from '../../core/errors.ts'

const PORT_MAX = 65_535

/** Defaults of `dev`, by configuration key. They take precedence over the schema's defaults. */
export const devPresets: Readonly<Record<string, unknown>> = {
  'mqtt.host': '127.0.0.1',
  'mesh.host': '127.0.0.1',
  'mesh.port': 0,
  'admin.host': '127.0.0.1',
  'auth.anonymous': true,
  // Node addresses are printed to stdout, so a successful start needs no info logs.
  'log.level': 'warn',
  // All nodes stop together, so there is no node to drain to.
  'sessions.drainTimeoutMs': 0,
}

/** Short flags of `dev`, and the configuration keys they set. */
export const shortFlags: ReadonlyMap<string, string> = new Map([
  ['port', 'mqtt.port'],
  ['admin-port', 'admin.port'],
  ['coordination', 'coordination.store'],
  ['etcd', 'coordination.etcd.endpoints'],
  ['data-dir', 'node.dataDir'],
  ['workers', 'node.workers'],
])

/**
 * Derives each node's configuration from the common one: an id, a data directory under `root`, and consecutive ports (0
 * stays 0: any free port). Throws CONFIG_INVALID if ports collide or exceed the range.
 */
export function planNodes(common: NodeConfig, count: number, root: string): readonly NodeConfig[] {
  const nodes = Array.from({ length: count }, (_, index): NodeConfig => {
    const id = `node-${index}`
    const { mqtt, mesh, admin } = common
    return {
      ...common,
      node: { ...common.node, id, dataDir: join(root, id) },
      mqtt: {
        ...onPort(mqtt, index),
        tls: onPort(mqtt.tls, index),
        listeners: mqtt.listeners.map(listener => onPort(listener, index)),
        ws: onPort(mqtt.ws, index),
        wss: onPort(mqtt.wss, index),
      },
      mesh: onPort(mesh, index),
      admin: onPort(admin, index),
    }
  })
  const faults: string[] = []
  const earlier: { name: string; address: ListenAddress }[] = []
  for (const config of nodes) {
    for (const address of listenAddresses(config)) {
      const name = `${labelOf(address)} of ${config.node.id}`
      const other = earlier.find(one => collide(one.address, address))
      if (address.port > PORT_MAX)
        faults.push(`  ${name} would be ${address.port}, above ${PORT_MAX}; choose a lower first port`)
      else if (other !== undefined)
        faults.push(
          `  ${name} would be ${address.port}, the same as ${other.name}; choose ranges that do not overlap`,
        )
      earlier.push({ name, address })
    }
  }
  if (faults.length > 0) throw configError([`the ports of ${count} nodes do not fit:`, ...faults].join('\n'))
  return nodes
}

/**
 * Divides the nodes into `count` clusters named region-0, region-1 …, each with a link to every other. Returns each cluster's directory
 * under `root` and its nodes.
 */
export function planRegions(
  nodes: readonly NodeConfig[],
  count: number,
  root: string,
): readonly { readonly root: string; readonly configs: readonly NodeConfig[] }[] {
  const size = nodes.length / count
  const regions = Array.from({ length: count }, (_, index) => ({
    name: `region-${index}`,
    members: nodes.slice(index * size, (index + 1) * size),
  }))
  return regions.map(({ name, members }) => {
    const others = regions.filter(region => region.name !== name)
    const links = others.map(other =>
      connectorSchema.parse({
        name: other.name,
        type: 'link',
        filters: ['#'],
        username: name,
        acceptUser: other.name,
        urls: other.members.map(({ mqtt }) => `mqtt://${dialAddress(mqtt.host)}:${mqtt.port}`),
      }),
    )
    const configs = members.map(config => ({
      ...config,
      node: { ...config.node, cluster: name, dataDir: join(root, name, config.node.id) },
      connectors: [...config.connectors, ...links],
    }))
    return { root: join(root, name), configs }
  })
}

function dialAddress(listenHost: string): string {
  if (listenHost === '0.0.0.0' || listenHost === '::') return '127.0.0.1'
  return listenHost.includes(':') ? `[${listenHost}]` : listenHost
}

/** Adds the node's index to a listener's port, unless the port is unset or 0. */
function onPort<T extends { readonly port?: number | undefined }>(listener: T, index: number): T {
  const { port } = listener
  return port === undefined || port === 0 ? listener : { ...listener, port: port + index }
}
