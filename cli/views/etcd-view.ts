import { mebibytes, printable, table } from './table.ts'
import type { ManagedEtcdStatus } from '../../src/schemas/admin/cluster.ts'

export function renderEtcd({ members, warnings }: ManagedEtcdStatus): string {
  const rows = members.map(({ nodeId, state, memberId = '-', version = '-', sizeBytes, url }) => [
    nodeId,
    state,
    memberId,
    version,
    sizeBytes === undefined ? '-' : mebibytes(sizeBytes),
    url,
  ])
  const header = ['ETCD MEMBER', 'STATE', 'ID', 'VERSION', 'SIZE', 'URL']
  return [...table([header, ...rows]), ...warnings.map(warning => printable(warning))].join('\n')
}
