import type { CauseCounts } from '../../../core/ports/queues.ts'
import { CauseTally } from '../../../core/queues/cause-tally.ts'
import { originOf } from './dead-letter.ts'
import { readCommitted } from './partition-reads.ts'
import type { QueueSession } from './queue-session.ts'

const PAGE_MESSAGES = 256
/** Well below the time that one member waits for another's response. */
const READ_MS_MAX = 1000

/** See `QueueControl.countCauses`. */
export async function countCauses(
  partitions: readonly { readonly session: QueueSession }[],
): Promise<CauseCounts> {
  const tally = new CauseTally()
  let examined = 0
  const read = async (session: QueueSession): Promise<void> => {
    const { queue, services } = session
    const endMs = services.clock.now() + READ_MS_MAX
    let position = queue.firstFrom(0)
    while (position < Infinity && !queue.isOver && services.clock.now() < endMs) {
      const page = await readCommitted(session, position, PAGE_MESSAGES)
      for (const { publication } of page) {
        const origin = originOf(publication)
        if (origin !== undefined) tally.add({ ...origin, count: 1, topic: publication.topic })
      }
      examined += page.length
      const last = page.at(-1)
      position = last === undefined ? Infinity : queue.firstFrom(last.position + 1)
    }
  }
  await Promise.all(partitions.map(({ session }) => read(session)))
  return { examined, causes: tally.list() }
}
