import type { BasePorts } from '../../../core/ports/base-ports.ts'
import { GossipsubGossip, gossipsubService } from '../../../gossip/gossipsub-adapter.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import { generateHostKey, openHostKey } from '../../mesh/host-key.ts'
import { Libp2pPeerTransport } from '../../mesh/libp2p-peer-transport.ts'
import { openMeshRequests } from '../../mesh/member-requests.ts'
import { createMeshHost } from '../../mesh/mesh-host.ts'
import type { SiblingOptions } from '../../mesh/sibling-options.ts'
import { SiblingSockets } from '../../mesh/sibling-sockets.ts'
import type { Mesh } from '../mesh.ts'

const HOST_KEY = 'identity/host-key'

interface MeshSettings extends Pick<NodeConfig, 'node' | 'mesh'> {
  /** See `MeshHostOptions`. */
  readonly preferredAddresses?: readonly string[]
  /** See `Libp2pPeerTransportOptions`. */
  readonly dialsEagerly?: boolean
}

/** Listens for the other members. Rejects like `createMeshHost` and `SiblingSockets.open`, or with STORE_CORRUPT or STORE_FAILED. */
export async function openMesh(
  { node: { id: nodeId, cluster }, mesh, preferredAddresses, dialsEagerly }: MeshSettings,
  store: Store,
  ports: BasePorts,
  siblingOptions?: SiblingOptions,
): Promise<Mesh> {
  const host = await createMeshHost({
    privateKey: openHostKey(await loadHostKey(store)),
    listenHost: mesh.host,
    listenPort: mesh.port,
    announceAddresses: mesh.announce,
    preferredAddresses,
    pubsub: gossipsubService(cluster),
    logger: ports.logger,
  })
  let siblings: SiblingSockets | undefined
  try {
    if (siblingOptions !== undefined)
      siblings = await SiblingSockets.open(siblingOptions, { nodeId, peerId: host.peerId }, ports.clock)
    const transport = await Libp2pPeerTransport.create(
      { host, siblings, ...ports },
      { cluster, dialsEagerly },
    )
    return {
      transport,
      stats: transport.stats,
      gossip: new GossipsubGossip(host.pubsub, cluster),
      questions: await openMeshRequests(host, transport),
      close: async () => {
        await transport.close()
        await siblings?.close()
        await host.close()
      },
    }
  } catch (error) {
    await siblings?.close()
    await host.close()
    throw error
  }
}

/** Returns the node's libp2p key, generating and storing it on first use. */
async function loadHostKey(store: Store): Promise<Uint8Array> {
  const kept = await store.get(HOST_KEY)
  if (kept !== undefined) return kept
  const made = await generateHostKey()
  store.append([{ type: 'put', key: HOST_KEY, value: made }])
  await store.flush()
  return made
}
