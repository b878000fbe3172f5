/** The requests and output that the commands for all kinds of directory records share. */
import { directoryLimits, type RecordKind } from '../../core/ports/directory.ts'
import type { Confirmation, PageView, WrittenView } from '../../src/admin/directory/directory-schemas.ts'
import { nameFault } from '../../src/auth/directory/record-faults.ts'
import type { AdminClient, AdminRequest } from '../admin/admin-client.ts'
import { adminClient, type AdminArguments } from '../admin/admin-options.ts'
import { say, UsageError } from '../errors.ts'
import { progressBar } from '../progress-bar.ts'
import { setExitCode } from '../io.ts'

type Method = 'PUT' | 'PATCH' | 'DELETE'

/** Longer than a node waits for the coordination store and for the members' confirmations. */
export const WRITE_TIMEOUT_MS = 30_000

export function recordPath(kind: RecordKind, name: string): string {
  const fault = nameFault(name)
  if (fault !== undefined) throw new UsageError(fault, `grapevine ${kind}`)
  return `/api/v1/${kind}/${encodeURIComponent(name)}`
}

/** Returns the records of all pages. */
export async function fetchRecords<View>(
  client: AdminClient,
  kind: RecordKind,
  route: Pick<AdminRequest, 'method' | 'path'> = { path: `/api/v1/${kind}` },
): Promise<View[]> {
  const records: View[] = []
  const bar = progressBar(`reading ${kind}`)
  try {
    for (let next: string | null = ''; next !== null;) {
      const path = `${route.path}?limit=${directoryLimits.requestRecords}&next=${encodeURIComponent(next)}`
      const page: PageView & Record<RecordKind, View[]> = await client.ask({ ...route, path, mark: kind })
      records.push(...page[kind])
      bar.show(records.length / Math.max(1, page.total))
      next = page.next
    }
    return records
  } finally {
    bar.close()
  }
}

export async function writeRecord(argv: AdminArguments, method: Method, path: string, body?: object) {
  const request = { method, path, ...(body && { body }), mark: 'pending', timeoutMs: WRITE_TIMEOUT_MS }
  const written = await adminClient(argv).ask<WrittenView>(request)
  reportConfirmation(written)
  if (written.references !== undefined)
    say(`the name is still referred to by: ${written.references.join('; ')}`)
  return written
}

/** Warns if a change is not in effect everywhere. Unconfirmed members make the command exit with 1. */
export function reportConfirmation({ nodeId, enabled, pending }: Confirmation): void {
  if (!enabled) say(`${nodeId} ignores the directory until it is started with auth.directory: true`)
  if (pending.length === 0) return
  say(`the change is stored, but still pending on ${pending.join(', ')}; check grapevine nodes`)
  setExitCode(1)
}
