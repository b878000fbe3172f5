import assert from 'node:assert/strict'
import { heapFlags, remainingHeapFlags } from '../../src/system/heap-flags.ts'

describe('heapFlags', () => {
  it('divides the heap limit among the processes and passes on the other GC flags', () => {
    const given = ['--max-semi-space-size=8', '--v8-pool-size=2', '--max-old-space-size=12000', '--inspect']
    const others = ['--max-semi-space-size=8', '--v8-pool-size=2']
    assert.deepEqual(heapFlags(1, given), [...others, '--max-old-space-size=12000'])
    assert.deepEqual(heapFlags(4, given), [...others, '--max-old-space-size=3000'])
    const switches = ['--no-concurrent-marking', '--no-allocation-site-pretenuring', '--no-memory-reducer']
    assert.deepEqual(heapFlags(4, switches), switches)
  })
})

describe('remainingHeapFlags', () => {
  it('keeps the flags of a parent with a mostly free heap, so that the child can use its compile cache', () => {
    const given = ['--max-semi-space-size=8', '--max-old-space-size=1000']
    assert.deepEqual(remainingHeapFlags(100 * 2 ** 20, given), given)
  })

  it('gives a child process the unused part of the heap limit, but at least 128 MiB', () => {
    const given = ['--max-semi-space-size=8', '--max-old-space-size=1000']
    assert.deepEqual(remainingHeapFlags(300 * 2 ** 20, given), [given[0], '--max-old-space-size=700'])
    assert.deepEqual(remainingHeapFlags(990 * 2 ** 20, given), [given[0], '--max-old-space-size=128'])
  })
})
