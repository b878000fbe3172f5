/** Restores one node from the directory of a cluster backup, and tracks in the coordination store which nodes are done. */
import { existsSync } from 'node:fs'
import { resultOf, withRetries } from '../../coordination/store/store-calls.ts'
import { GrapevineError } from '../../core/errors.ts'
import { openBackup } from '../backup/backup-file.ts'
import { nodeFile, readManifest, type Manifest } from '../backup/manifest.ts'
import type { NodeConfig } from '../config/schema.ts'
import { restore, type RestoreOptions, type RestoreReport } from './restore.ts'
import { RETRY_MS, type ClusterContext } from './session-records.ts'

export interface ClusterRestoreReport extends RestoreReport {
  /** The nodes that have not been restored from this backup yet. `hasFile` is false if this copy of the directory lacks their file. */
  readonly remaining: readonly { readonly nodeId: string; readonly hasFile: boolean }[]
}

type NodeEntry = Manifest['nodes'][number]

/** Rejects like `restore`. */
export async function restoreFromDirectory(
  dir: string,
  config: NodeConfig,
  options: RestoreOptions,
): Promise<ClusterRestoreReport> {
  const { nodes } = await readManifest(dir)
  const own = nodes.length === 1 ? nodes[0] : nodes.find(({ nodeId }) => nodeId === config.node.id)
  if (own === undefined)
    throw new GrapevineError(
      'BACKUP_INVALID',
      `${dir} has no backup of ${config.node.id}; set node.id to one of ${nodes.map(({ nodeId }) => nodeId).join(', ')}. A new node needs no restore`,
    )
  const file = nodeFile(dir, own.nodeId)
  const backup = await openBackup(file)
  backup.close()
  if (backup.header.node !== own.nodeId || backup.header.takenAtMs !== own.takenAtMs)
    throw new GrapevineError(
      'BACKUP_INVALID',
      `${file} is not the file that the manifest lists; copy the directory again`,
    )

  let pending = nodes
  const afterImport = async (context: ClusterContext): Promise<void> => {
    pending = await withRetries(context, RETRY_MS, () => recordRestore(context, own, nodes))
  }
  const report = await restore(file, config, { ...options, afterImport })
  return {
    ...report,
    remaining: pending.map(({ nodeId }) => ({ nodeId, hasFile: existsSync(nodeFile(dir, nodeId)) })),
  }
}

/** Returns the nodes that remain. It writes before it reads, so the last of several concurrent restores sees all others. */
async function recordRestore(
  { store, keys }: ClusterContext,
  own: NodeEntry,
  nodes: readonly NodeEntry[],
): Promise<NodeEntry[]> {
  const put = {
    type: 'put',
    key: keys.restored + own.nodeId,
    value: Buffer.from(String(own.takenAtMs)),
  } as const
  resultOf(await store.transact({ compare: [], success: [put], failure: [] }))
  const { entries } = await store.range(keys.restored)
  const restored = new Map(entries.map(({ key, value }) => [key, Number(new TextDecoder().decode(value))]))
  return nodes.filter(({ nodeId, takenAtMs }) => restored.get(keys.restored + nodeId) !== takenAtMs)
}
