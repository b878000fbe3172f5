import { Backoff } from '../../core/backoff.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import { encodeWill } from '../records/will-record.ts'
import type { ContestContext } from './claim-contest.ts'

type DetachedContext = Pick<
  ContestContext,
  'batcher' | 'clock' | 'random' | 'keys' | 'nodeId' | 'self' | 'isActive'
>

const WRITE_TIMEOUT_MS = 3000

/**
 * Stores a due will until `published` resolves, under a client id that no session can have. If this incarnation dies first, the leader
 * publishes it like the will of an ended session (`LeaderLeftovers`). Never rejects.
 */
export async function storeDetachedWill(
  context: DetachedContext,
  will: WillRecord,
  published: Promise<unknown>,
): Promise<void> {
  const { batcher, clock, random, keys, nodeId } = context
  const { id } = will.publication
  if (id === undefined) return
  const clientId = `\0will/${id.incarnation}/${id.number}`
  const key = keys.will(nodeId, context.self().incarnation, clientId)
  const write = async (operation: CoordinationOperation): Promise<boolean> => {
    const transaction = { compare: [], success: [operation], failure: [] }
    const { outcome } = await batcher.submit(clientId, () => transaction, clock.now() + WRITE_TIMEOUT_MS)
    return outcome === 'done'
  }
  await write({ type: 'put', key, value: encodeWill({ ...will, delaySeconds: 0 }, id) })
  await published
  const backoff = new Backoff(clock, random, 200, 5000)
  while (!(await write({ type: 'delete', key })) && context.isActive()) await backoff.pause()
}
