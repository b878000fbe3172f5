import type { LoadedConfig } from '../src/config/load-config.ts'
import { isNodeId } from '../core/ids.ts'
import { readMarker } from '../src/node/data-dir.ts'

/**
 * If `node.id` is not configured, replaces its default (the host name) with the id stored in the data directory. A recreated container has
 * a new host name but the same volume.
 */
export async function withStoredNodeId<Loaded extends LoadedConfig>(loaded: Loaded): Promise<Loaded> {
  const { config, origins } = loaded
  if (origins.get('node.id') !== 'default') return loaded
  // An unusable directory is reported when the node opens it.
  const id = (await readMarker(config.node.dataDir).catch(() => undefined))?.['node']
  if (typeof id !== 'string' || !isNodeId(id)) return loaded
  return {
    ...loaded,
    config: { ...config, node: { ...config.node, id } },
    origins: new Map(origins).set('node.id', 'data directory'),
  }
}
