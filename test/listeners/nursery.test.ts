import assert from 'node:assert/strict'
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
