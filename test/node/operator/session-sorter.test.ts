import assert from 'node:assert/strict'
import { SESSIONS_PER_TURN, sessionSorter } from '../../../src/node/operator/session-sorter.ts'
import { localSession } from '../../admin/fake-node.ts'

describe('sessionSorter', () => {
  const clientIds = Array.from({ length: 2 * SESSIONS_PER_TURN + 1 }, (_, i) => String(i))
  const sessionOf = (clientId: string) => ({ ...localSession(clientId), queued: Number(clientId) % 7 })
  const query = { prefix: '', sort: 'queued', limit: 1000 } as const
  const clock = { defer: (task: () => void) => void setImmediate(task) }

  it('returns every session once and in order, also when pages end among equal values', async () => {
    const sortedPage = sessionSorter({ clientIds: () => clientIds, describe: sessionOf }, clock)
    const found: ReturnType<typeof sessionOf>[] = []
    while (found.length < clientIds.length) {
      const last = found.at(-1)
      const { sessions, total, offset } = await sortedPage({
        ...query,
        after: last?.clientId,
        afterValue: last?.queued,
      })
      assert.deepEqual([total, offset], [clientIds.length, found.length])
      found.push(...sessions)
    }
    assert.deepEqual(
      found,
      clientIds
        .toSorted()
        .map(sessionOf)
        .sort((a, b) => b.queued - a.queued),
    )
  })

  it('reads a limited number of sessions per event loop turn, even for concurrent requests', async () => {
    let reads = 0
    const read = (): undefined => {
      reads++
    }
    const sortedPage = sessionSorter({ clientIds: () => clientIds, describe: read }, clock)
    const pages = Promise.all([sortedPage(query), sortedPage(query)])
    for (let before = 0; reads < 2 * clientIds.length; before = reads) {
      await new Promise<void>(clock.defer)
      assert.ok(reads - before <= SESSIONS_PER_TURN)
    }
    await pages
  })
})
