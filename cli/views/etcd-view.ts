import { itemTable, mebibytes, printable } from './table.ts'
import type { ManagedEtcdStatus } from '../../src/schemas/admin/cluster.ts'

export function renderEtcd({ members, warnings }: ManagedEtcdStatus): string {
  const lines = itemTable(members, {
    'ETCD MEMBER': ({ nodeId }) => nodeId,
    STATE: ({ state }) => state,
    ID: ({ memberId }) => memberId ?? '-',
    VERSION: ({ version }) => version ?? '-',
    SIZE: ({ sizeBytes }) => (sizeBytes === undefined ? '-' : mebibytes(sizeBytes)),
    URL: ({ url }) => url,
  })
  return [...lines, ...warnings.map(printable)].join('\n')
}
