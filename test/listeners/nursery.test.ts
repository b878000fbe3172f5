import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'

/** Worker script: grows its heap through one major collection, then posts the successive `isHeapMarked` values. */
const growing = `
  import { allowHeapTuning, nursery } from ${JSON.stringify(new URL('../../src/listeners/nursery.ts', import.meta.url).href)}
  import { parentPort } from 'node:worker_threads'
  allowHeapTuning()
  const here = nursery()
  const said = [here.isHeapMarked]
  const kept = []
  while (said.length < 3) {
    for (let i = 0; i < 10_000; i++) kept.push({ i })
    await new Promise(resolve => setImmediate(resolve))
    if (here.isHeapMarked !== said.at(-1)) said.push(here.isHeapMarked)
  }
  parentPort.postMessage(said)
`

/** Script that requests two major collections, and prints the durations that the rule for heap growth is given for them. */
const requesting = `
  import { HeapGrowth } from ${JSON.stringify(new URL('../../src/listeners/heap-growth.ts', import.meta.url).href)}
  import { allowHeapTuning, nursery } from ${JSON.stringify(new URL('../../src/listeners/nursery.ts', import.meta.url).href)}
  const durations = []
  HeapGrowth.prototype.onPause = (startMs, durationMs, isMajor) => isMajor && durations.push(durationMs)
  allowHeapTuning()
  gc()
  await new Promise(resolve => setImmediate(resolve))
  nursery()
  gc()
  gc()
  while (durations.length < 2) await new Promise(resolve => setImmediate(resolve))
  console.log(durations.join())
`

describe('nursery()', () => {
  it('does not count a requested major collection as a cost', async () => {
    const { stdout } = await promisify(execFile)(process.execPath, [
      '--input-type=module',
      '--eval',
      requesting,
    ])
    assert.equal(stdout, '0,0\n')
  })

  it('sets isHeapMarked while V8 is marking incrementally, and clears it afterwards', async () => {
    const thread = new Worker(new URL(`data:text/javascript,${encodeURIComponent(growing)}`))
    const said = await new Promise((resolve, reject) => thread.on('message', resolve).on('error', reject))
    assert.deepEqual(said, [false, true, false])
  })
})

/** Script of an otherwise idle process that shrinks its heap, and ends after the major collection. */
const shrinking = `
  import { constants, PerformanceObserver } from 'node:perf_hooks'
  import { v8Heap } from ${JSON.stringify(new URL('../../src/listeners/nursery.ts', import.meta.url).href)}
  gc()
  // Node reports a collection only when the event loop wakes.
  const waking = setInterval(() => undefined, 10)
  setTimeout(() => clearInterval(waking), 30_000).unref()
  new PerformanceObserver(list => {
    if (list.getEntries().some(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR)) clearInterval(waking)
  }).observe({ entryTypes: ['gc'] })
  v8Heap.shrink()
`

describe('v8Heap', () => {
  it('shrinks by a collection that marks incrementally and reduces the memory', async () => {
    const flags = ['--expose-gc', '--trace-gc', '--no-memory-reducer', '--input-type=module']
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', shrinking])
    assert.match(stdout, /Mark-Compact \(reduce\).* steps since start of marking/)
  })
})
