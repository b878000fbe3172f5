import type { Readable } from 'node:stream'
import { z } from 'zod'
import { BACKUP_PAUSE_MS_MAX, SNAPSHOT_AGE_HEADER } from '../../../core/backup-pause.ts'
import { GrapevineError } from '../../../core/errors.ts'
import { errorBody, sendError } from '../route-schemas.ts'
import { responderSchema } from '../../schemas/admin/common-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

/** Operator actions for disaster recovery. Both can reject with COORDINATION_UNAVAILABLE. */
export interface Recovery {
  /**
   * Streams a backup, holding a snapshot until the stream ends or is destroyed. Writes pause for `pauseMs` after the snapshot.
   * Can reject with BACKUP_FAILED.
   */
  backup(pauseMs: number): Promise<{ bytes: Readable; snapshotAgeMs: number }>
  /**
   * Declares that the members' earlier incarnations have ended, so their sessions can be claimed (PROTOCOL 3.6).
   * Returns the incarnations that this call has fenced.
   */
  fence(): Promise<FencedView['fenced']>
}

/** Idle timeout of a backup download, so that a stalled caller cannot hold the snapshot and block other backups. */
const DOWNLOAD_IDLE_TIMEOUT_MS = 60_000

const backupSchema = z.string().meta({
  format: 'binary',
  description: 'The backup file. It is incomplete unless the response ends normally.',
})

const backupQuery = z.object({
  pauseMs: z
    .int()
    .min(0)
    .max(BACKUP_PAUSE_MS_MAX)
    .optional()
    .describe('How long writes pause after the snapshot, so that other nodes can take theirs.'),
})

const fencedSchema = z
  .object({
    nodeId: responderSchema,
    fenced: z.array(z.object({ nodeId: z.string(), incarnation: z.number() })),
  })
  .describe('The incarnations whose sessions can now be taken over.')

export type FencedView = z.output<typeof fencedSchema>

/** Adds the routes for backups and fencing. Both use POST, which restricts them to operators and audits them. */
export function addRecoveryRoutes(api: AdminApi, recovery: Recovery): void {
  api.post(
    '/api/v1/backup',
    'Download a consistent backup of this node and its workers; the input is in the query string',
    { query: backupQuery, response: backupSchema },
    async (request, reply) => {
      // The member proxy buffers a whole response in memory, which a backup may not fit in.
      if (request.caller?.through !== undefined)
        return sendError(
          reply,
          'BAD_REQUEST',
          'a backup cannot be forwarded; use the admin address of that node',
        )
      let backup: Awaited<ReturnType<Recovery['backup']>>
      try {
        backup = await recovery.backup(request.query.pauseMs ?? 0)
      } catch (error) {
        if (!(error instanceof GrapevineError) || error.code !== 'BACKUP_FAILED') throw error
        return reply.code(409).send(errorBody(error.code, error.message))
      }
      const { bytes, snapshotAgeMs } = backup
      // A caller that has left during the pause would otherwise block further backups.
      if (reply.raw.destroyed) bytes.destroy()
      reply.raw.setTimeout(DOWNLOAD_IDLE_TIMEOUT_MS, () => reply.raw.destroy())
      return reply.type('application/gzip').header(SNAPSHOT_AGE_HEADER, snapshotAgeMs).send(bytes)
    },
  )
  api.post(
    '/api/v1/fence',
    'Declare that the earlier processes of all members have ended',
    { response: fencedSchema },
    async (): Promise<FencedView> => ({ nodeId: api.nodeId(), fenced: await recovery.fence() }),
  )
}
