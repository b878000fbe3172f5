import { z } from 'zod'
import { BACKUP_PAUSE_MS_MAX } from '../../../core/backup-pause.ts'
import { responseSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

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

const fencedSchema = responseSchema('The incarnations whose sessions can now be taken over.', {
  fenced: z.array(z.object({ nodeId: z.string(), incarnation: z.number() })),
})

export type FencedView = z.output<typeof fencedSchema>

export const recoveryOps = {
  // The first worker collects the snapshots of the others itself.
  backup: operation('POST /api/v1/backup', {
    summary: 'Download a consistent backup of this node and its workers; the input is in the query string',
    scope: 'member',
    query: backupQuery,
    response: backupSchema,
  }),
  fence: operation('POST /api/v1/fence', {
    summary: 'Declare that the earlier processes of all members have ended',
    scope: 'member',
    response: fencedSchema,
  }),
}
