import assert from 'node:assert/strict'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { limits } from '../../../core/limits.ts'
import type { LocalSession } from '../../../core/ports/operator/node-control.ts'
import type { SessionQuery } from '../../../src/schemas/admin/node-control.ts'
import { Listings } from '../../../src/node/operator/listings.ts'
import { matchingSessions } from '../../../src/node/operator/session-listings.ts'
import type { Page } from '../../../core/ports/operator/page.ts'

const all: SessionQuery = { prefix: '', connected: undefined, limit: 10 }

describe('session listings', () => {
  let sessions: Map<string, { clientId: string; isConnected: boolean }>
  let listings: Listings<LocalSession>

  beforeEach(() => {
    sessions = new Map()
    listings = new Listings(new SeededRandom(1))
  })

  const source: Parameters<typeof matchingSessions>[0] = {
    held: () => sessions.values(),
    describe: clientId => {
      const session = sessions.get(clientId)
      return (
        session && {
          clientId,
          connected: session.isConnected,
          remote: undefined,
          limited: false,
          subscriptions: 0,
          queued: 0,
          inflight: 0,
          dropped: 0,
          expiryIntervalSeconds: 1,
          disconnectedAtMs: undefined,
        }
      )
    },
  }
  const firstPage = (query: SessionQuery): Page<LocalSession> =>
    listings.first(matchingSessions(source, query), query.limit)
  const add = (count: number, prefix = 'client', isConnected = false): void => {
    for (let i = 0; i < count; i++)
      sessions.set(`${prefix}-${i}`, { clientId: `${prefix}-${i}`, isConnected })
  }
  const ids = (page: Page<LocalSession>): string[] => page.items.map(({ clientId }) => clientId)
  /** Fetches every page of a listing. */
  const pages = (
    query: SessionQuery,
    between: (page: Page<LocalSession>) => void = () => {},
  ): Page<LocalSession>[] => {
    const found: Page<LocalSession>[] = []
    let page: Page<LocalSession> | undefined = firstPage(query)
    while (page !== undefined) {
      found.push(page)
      between(page)
      page = page.next === undefined ? undefined : listings.more(page.next)
    }
    return found
  }

  it('lists every session once, in pages within the requested limit', () => {
    add(35)
    const listed = pages(all)
    assert.ok(listed.every(page => page.items.length <= 10))
    assert.deepEqual(listed.flatMap(ids), [...sessions.keys()])
  })

  it('filters by client id prefix and by connection state', () => {
    add(12, 'a')
    add(12, 'b', true)
    sessions.set('__proto__', { clientId: '__proto__', isConnected: true })
    assert.equal(pages({ ...all, prefix: 'a-' }).flatMap(ids).length, 12)
    assert.equal(pages({ ...all, connected: true }).flatMap(ids).length, 13)
    assert.deepEqual(pages({ ...all, prefix: '__proto__' }).flatMap(ids), ['__proto__'])
    assert.equal(pages({ ...all, prefix: 'a-', connected: true }).flatMap(ids).length, 0)
  })

  it('lists each remaining session once when sessions are removed between pages', () => {
    add(40)
    const shown = pages(all, page => {
      if (page.items.length === 0) return
      sessions.delete(ids(page)[0] ?? '')
      sessions.delete('client-39')
    }).flatMap(ids)
    assert.equal(new Set(shown).size, shown.length)
    assert.deepEqual(
      shown,
      Array.from({ length: 39 }, (_, i) => `client-${i}`),
    )
  })

  it('scans a limited number of sessions per page', () => {
    add(limits.listedPerPageMax + 5)
    add(1, 'rare')
    const first = firstPage({ ...all, prefix: 'rare' })
    assert.deepEqual(ids(first), [])
    assert.deepEqual(ids(listings.more(first.next ?? '') ?? first), ['rare-0'])
  })

  it('accepts each cursor only once, and evicts the oldest open listing at the limit', () => {
    add(20)
    const { next = '' } = firstPage(all)
    assert.ok(listings.more(next))
    assert.equal(listings.more(next), undefined)
    const oldest = firstPage(all).next ?? ''
    for (let i = 0; i < limits.listingsOpenMax; i++) firstPage(all)
    assert.equal(listings.more(oldest), undefined)
    assert.equal(listings.more('made up'), undefined)
  })
})
