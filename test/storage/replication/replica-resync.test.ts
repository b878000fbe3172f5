import assert from 'node:assert/strict'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { ReplicaResync } from '../../../src/storage/replication/replica-resync.ts'
import { fingerprint } from '../../../src/storage/replication/replicated-keys.ts'

const [OLD, NEW] = [Buffer.from('old'), Buffer.from('new')]
const keyOf = (row: number): string => `session/${String(row).padStart(4, '0')}`
const rowsFrom = (first: number, end: number): number[] =>
  Array.from({ length: end - first }, (_, i) => first + i)

describe('ReplicaResync', () => {
  it('finds changed, missing and surplus rows across page boundaries', async () => {
    const store = new MemoryStore({ clock: { defer: task => void setImmediate(task) } })
    store.append(rowsFrom(0, 9000).map(row => ({ type: 'put', key: keyOf(row), value: OLD })))
    // A page has 2,000 rows. The owner lacks the last row of a page, a run longer than a page, and the final rows.
    const surplus = new Set([1999, ...rowsFrom(3500, 6500), 8998, 8999])
    const changed = [0, 2000, 3499, 6500, 7999, 8000]
    const index = [...rowsFrom(0, 9000).filter(row => !surplus.has(row)), 9500].map(row => ({
      key: keyOf(row),
      fingerprint: fingerprint(changed.includes(row) ? NEW : OLD),
    }))

    const resync = new ReplicaResync(store, () => Promise.resolve())
    const needed = [
      ...(await resync.match(index.slice(0, 2500), false)),
      ...(await resync.match(index.slice(2500), true)),
    ]
    assert.deepEqual(needed, [...changed, 9500].map(keyOf))
    assert.deepEqual(
      resync.changes(),
      [...surplus].map(row => ({ type: 'del', key: keyOf(row) })),
    )
  })
})
