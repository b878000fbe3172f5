import type { Readable } from 'node:stream'
import { SNAPSHOT_AGE_HEADER } from '../../../core/backup-pause.ts'
import { GrapevineError } from '../../../core/errors.ts'
import { recoveryOps, type FencedView } from '../../schemas/admin/recovery.ts'
import type { AdminApi } from '../admin-api.ts'
import { AdminError, refuse } from '../admin-error.ts'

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

export function addRecoveryRoutes(api: AdminApi, { recovery }: { readonly recovery: Recovery }): void {
  api.serve(recoveryOps, {
    async backup({ pauseMs = 0 }, { caller, reply }) {
      // The member proxy buffers a whole response in memory, which a backup may not fit in.
      if (caller?.through !== undefined)
        refuse('BAD_REQUEST', 'a backup cannot be forwarded; use the admin address of that node')
      const { bytes, snapshotAgeMs } = await recovery.backup(pauseMs).catch((error: unknown) => {
        if (!(error instanceof GrapevineError) || error.code !== 'BACKUP_FAILED') throw error
        throw new AdminError(error.code, error.message, 409)
      })
      // A caller that has left during the pause would otherwise block further backups.
      if (reply.raw.destroyed) bytes.destroy()
      reply.raw.setTimeout(DOWNLOAD_IDLE_TIMEOUT_MS, () => reply.raw.destroy())
      void reply.type('application/gzip').header(SNAPSHOT_AGE_HEADER, snapshotAgeMs)
      return bytes
    },
    fence: async () => ({ fenced: await recovery.fence() }),
  })
}
