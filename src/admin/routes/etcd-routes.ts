import { z } from 'zod'
import type { ManagedEtcdStatus } from '../../../core/ports/managed-etcd.ts'
import type { AdminApi } from '../admin-api.ts'

const memberSchema = z.object({
  nodeId: z.string(),
  url: z.string().describe('The member’s client URL.'),
  state: z.enum(['leader', 'follower', 'learner', 'unreachable', 'no-quorum', 'not-joined', 'other-cluster']),
  memberId: z.string().optional().describe('etcd’s member id, in hexadecimal.'),
  version: z.string().optional(),
  sizeBytes: z.number().optional().describe('Size of the member’s database file.'),
  sizeInUseBytes: z.number().optional().describe('The part of that file that is not free.'),
})

const etcdSchema = z
  .object({
    members: z.array(memberSchema).describe('Empty unless etcd is managed.'),
    warnings: z.array(z.string()).describe('Problems, each with its remedy.'),
  })
  .describe('The managed etcd as the responding node sees it.')

export function addEtcdRoutes(api: AdminApi, status: (() => Promise<ManagedEtcdStatus>) | undefined): void {
  api.get(
    '/api/v1/etcd',
    'List the members of the managed etcd',
    { response: etcdSchema },
    async () => (await status?.()) ?? { members: [], warnings: [] },
  )
}
