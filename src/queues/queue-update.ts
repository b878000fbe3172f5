/** Decides which changes to an existing queue are safe. */
import type { QueueChanges, QueueDeclaration, QueueUpdateRefusal } from '../../core/ports/queues.ts'
import { tenantOfName } from '../../core/directory/tenant-names.ts'

type Option = keyof QueueChanges

/** The options that cannot be updated, with their refusal messages. */
const FIXED: Partial<Record<Option, string>> = {
  partitions: 'partitions cannot be updated; use grapevine queues resize',
  ordered:
    'ordered cannot be changed, because it determines how the stored messages are partitioned and delivered; create another queue',
  ackTopics:
    'ackTopics cannot be changed, because consumers would go on acknowledging in the old way; create another queue',
}

const DEFAULTS = { partitions: 1, ordered: false, ackTopics: false }

/** Returns the declaration with the changes applied, `current` itself if they change nothing, or a refusal. */
export function updatedDeclaration(
  current: QueueDeclaration,
  changes: QueueChanges,
): QueueDeclaration | QueueUpdateRefusal {
  const before = { ...DEFAULTS, ...current }
  const changed = (Object.keys(changes) as Option[]).filter(
    option =>
      changes[option] !== undefined &&
      JSON.stringify(changes[option] ?? undefined) !== JSON.stringify(before[option]),
  )
  if (changed.length === 0) return current
  const fixed = changed.flatMap(option => FIXED[option] ?? [])
  if (fixed.length > 0) return { refusal: 'fixed', message: fixed.join('. ') }

  const values = Object.fromEntries(changed.map(option => [option, changes[option] ?? undefined]))
  const updated: QueueDeclaration = { ...current, ...values, revision: (current.revision ?? 0) + 1 }
  if (updated.deadLetters === current.name)
    return { refusal: 'invalid', message: 'deadLetters: a queue cannot be its own dead-letter queue' }
  if (tenantOfName(updated.deadLetters ?? current.name) !== tenantOfName(current.name))
    return { refusal: 'invalid', message: 'deadLetters: must belong to the same tenant as the queue' }
  if (updated.deliveriesMax !== undefined && updated.deadLetters === undefined)
    return { refusal: 'invalid', message: 'deliveriesMax requires deadLetters; set both, or remove both' }
  return updated
}
