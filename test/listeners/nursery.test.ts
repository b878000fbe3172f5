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

describe('nursery()', () => {
  it('sets isHeapMarked while V8 is marking incrementally, and clears it afterwards', async () => {
    const thread = new Worker(new URL(`data:text/javascript,${encodeURIComponent(growing)}`))
    const said = await new Promise((resolve, reject) => thread.on('message', resolve).on('error', reject))
    assert.deepEqual(said, [false, true, false])
  })
})

/** Script of an otherwise idle process: requests a major collection, and prints the kinds of collection up to its end. */
const collecting = `
  import { constants, PerformanceObserver } from 'node:perf_hooks'
  import { v8Heap } from ${JSON.stringify(new URL('../../src/listeners/nursery.ts', import.meta.url).href)}
  gc()
  const alive = setTimeout(() => undefined, 60_000)
  new PerformanceObserver(list => {
    for (const { detail: { kind } } of list.getEntries()) {
      if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) console.log('marking')
      if (kind !== constants.NODE_PERFORMANCE_GC_MAJOR) continue
      console.log('major')
      clearTimeout(alive)
    }
  }).observe({ entryTypes: ['gc'] })
  v8Heap.startMajorCollection()
  // V8 reports a collection only when the event loop wakes.
  setInterval(() => undefined, 10).unref()
`

describe('v8Heap', () => {
  it('starts a major collection that marks incrementally', async () => {
    const flags = ['--expose-gc', '--no-memory-reducer', '--input-type=module']
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', collecting])
    assert.match(stdout, /^(marking\n)+major\n$/)
  })
})
