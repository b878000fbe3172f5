import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import { totalCpuSecondsOf } from '../../bench/load/cpu-meter.ts'

describe('the total CPU time of a process', function () {
  this.timeout(60_000)

  it('includes a thread that has exited', async function () {
    const before = totalCpuSecondsOf(process.pid)
    if (Number.isNaN(before)) this.skip()
    await once(new Worker('while (process.threadCpuUsage().user < 300_000);', { eval: true }), 'exit')
    assert(totalCpuSecondsOf(process.pid) - before > 0.25)
  })
})
