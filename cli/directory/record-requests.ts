/** The requests and output that the commands for all kinds of directory records share. */
import { directoryLimits } from '../../core/ports/directory.ts'
import { nameFault } from '../../src/auth/directory/record-faults.ts'
import {
  recordOps,
  type Confirmation,
  type EditableKind,
  type PageView,
  type WrittenView,
} from '../../src/schemas/admin/directory.ts'
import type { Operation } from '../../src/schemas/admin/operation.ts'
import type { AdminClient } from '../admin/admin-client.ts'
import { adminClient, type AdminArguments } from '../admin/admin-options.ts'
import { say, UsageError } from '../errors.ts'
import { setExitCode } from '../io.ts'
import { progressBar } from '../progress-bar.ts'

/** Returns the name, or throws a UsageError if it is invalid. */
export function recordName(kind: EditableKind, name: string): string {
  const fault = nameFault(name)
  if (fault !== undefined) throw new UsageError(fault, `grapevine ${kind}`)
  return name
}

/** Returns the records of all pages. */
export async function fetchRecords<View>(
  client: AdminClient,
  kind: EditableKind,
  operation = recordOps[kind].list,
): Promise<View[]> {
  const records: View[] = []
  const bar = progressBar(`reading ${kind}`)
  try {
    for (let next: string | null = ''; next !== null;) {
      const page: PageView = await client.call(operation, { limit: directoryLimits.requestRecords, next })
      records.push(...(page as PageView & Record<EditableKind, View[]>)[kind])
      bar.show(records.length / Math.max(1, page.total))
      next = page.next
    }
    return records
  } finally {
    bar.close()
  }
}

export async function writeRecord<
  Input extends object,
  View extends Confirmation & Pick<WrittenView, 'references'>,
>(argv: AdminArguments, operation: Operation<Input, View>, input: NoInfer<Input>): Promise<View> {
  const written = await adminClient(argv).call(operation, input)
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
