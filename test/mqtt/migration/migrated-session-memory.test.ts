import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const PROGRAM = fileURLToPath(new URL('../support/session-heap-child.ts', import.meta.url))

describe('A session that has migrated in a cluster of 320 members', () => {
  it('needs less than 500 bytes of extra heap, also after a restart', async function () {
    this.timeout(120_000)
    // Other tests' garbage, flushed bytecode and background compilation would all change the heap between two samples.
    const flags = ['--expose-gc', '--no-flush-bytecode', '--single-threaded']
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, PROGRAM])
    const { plain, migrated } = JSON.parse(stdout) as { plain: number; migrated: [number, number] }
    for (const heap of migrated)
      assert.ok(heap > plain / 2 && heap - plain < 500, `${heap} bytes instead of ${plain}`)
  })
})
