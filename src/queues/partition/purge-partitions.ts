/** Discards the messages of partitions a page at a time. Each page waits for its commit, so a purge takes little memory at any depth. */
import { pause } from '../../../core/backoff.ts'
import type { PurgeProgress, PurgeTarget } from '../../../core/ports/queues.ts'
import { queuedBytes } from '../../../core/publication.ts'
import { readCommitted } from './partition-reads.ts'
import type { QueueDispatcher } from './queue-dispatcher.ts'

const PAGE_MESSAGES = 1024
/** Well below the time that one member waits for another's response. */
const STEP_MS = 1000
const COMMIT_POLL_MS = 2

/** See `QueueControl.purge`. */
export function purgePartitions(
  dispatchers: readonly QueueDispatcher[],
  targets: readonly PurgeTarget[],
): Promise<PurgeProgress[]> {
  const steps = dispatchers.flatMap(dispatcher => {
    const target = targets.find(({ id }) => id === dispatcher.session.declaredAs?.id)
    return target === undefined ? [] : purgeStep(dispatcher, target)
  })
  return Promise.all(steps)
}

async function purgeStep(dispatcher: QueueDispatcher, target: PurgeTarget): Promise<PurgeProgress> {
  const { session } = dispatcher
  const { clock, journal } = session.services
  const { id, below = session.queue.nextPosition } = target
  const endMs = clock.now() + STEP_MS
  const mayContinue = (): boolean => isOwner(dispatcher) && clock.now() < endMs
  let purged = 0
  while (mayContinue()) {
    // The messages in flight go last, because their consumers would get the waiting ones in their place.
    const isWaiting = session.queue.firstWaiting < below
    const count = isWaiting ? await purgeWaiting(dispatcher, below) : purgeInFlight(dispatcher, below)
    purged += count
    const sequence = journal.appended
    do await pause(clock, COMMIT_POLL_MS)
    while (!session.isCommitted(sequence) && mayContinue())
    // A migration tail may still bring older messages.
    const isEmpty = session.queue.firstFrom(0) >= below && session.tails.length === 0
    if (count === 0 && isEmpty && isOwner(dispatcher) && session.isCommitted(sequence))
      return { id, below, purged, isDone: true }
  }
  return { id, below, purged, isDone: false }
}

function isOwner(dispatcher: QueueDispatcher): boolean {
  const { session } = dispatcher
  return session.client === dispatcher && !session.isEnded && !session.isNodeSuspended
}

function purgeInFlight(dispatcher: QueueDispatcher, below: number): number {
  let count = 0
  while (count < PAGE_MESSAGES && dispatcher.dropOldest('purged', below)) count++
  return count
}

/** Discards a page of the messages that have not been dispatched, and returns their number. */
async function purgeWaiting(dispatcher: QueueDispatcher, below: number): Promise<number> {
  const { session } = dispatcher
  const { queue } = session
  const { firstStored, firstWaiting } = queue
  const page =
    firstWaiting < firstStored
      ? queue.waitingFrom(0, PAGE_MESSAGES)
      : await readCommitted(session, firstStored, PAGE_MESSAGES)
  if (!isOwner(dispatcher)) return 0
  const sizeBefore = queue.size
  session.services.journal.atomically(() => {
    for (const { position, publication } of page) {
      if (position >= below || publication === undefined) continue
      if (!queue.drop(position, queuedBytes(publication))) continue
      session.discardAt(position, 'purged', publication)
      session.existingHistory?.arrival?.noteRemoved({ publication })
    }
  })
  session.pump()
  return sizeBefore - queue.size
}
