/** Chooses the mesh port of a promoted replica. Two promoted replicas can link only if a firewall lets one reach the other's port. */
import { systemErrorCode } from '../../../../core/errors.ts'
import type { BasePorts } from '../../../../core/ports/base-ports.ts'
import type { Store } from '../../../../core/ports/storage/store.ts'
import { parsePortRange, withPort } from '../../../config/host-port.ts'
import type { NodeConfig } from '../../../config/schema.ts'
import type { Mesh } from '../../mesh.ts'
import { openMesh } from '../open-mesh.ts'

/** Listens on the first free port of `mesh.failoverPorts` that is not `reserved`, or else on a random one. Rejects like `openMesh`. */
export async function openFailoverMesh(
  { node, mesh }: Pick<NodeConfig, 'node' | 'mesh'>,
  reserved: readonly number[],
  store: Store,
  ports: BasePorts,
): Promise<Mesh> {
  // It dials the members itself, because its port may be firewalled. For the same reason, it announces its listen addresses too.
  const open = (port: number, preferredAddresses: readonly string[] = []): Promise<Mesh> =>
    openMesh(
      { node, mesh: { ...mesh, port, announce: [] }, preferredAddresses, dialsEagerly: true },
      store,
      ports,
    )
  const range = parsePortRange(mesh.failoverPorts)
  if (mesh.port === 0 || range === undefined) return open(0)
  for (let port = range.first; port <= range.last; port++) {
    if (reserved.includes(port)) continue
    try {
      return await open(
        port,
        mesh.announce.map(address => withPort(address, () => port)),
      )
    } catch (error) {
      const code = systemErrorCode(error)
      if (code !== 'PORT_IN_USE' && code !== 'ADDRESS_UNAVAILABLE') throw error
    }
  }
  ports.logger.warn(
    'no port of mesh.failoverPorts is free, so the promoted replica listens on a random one, which a firewall may block; widen the range',
    { event: 'failover.ports-exhausted', range: mesh.failoverPorts },
  )
  return open(0)
}
