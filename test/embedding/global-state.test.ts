import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'

type States = Record<
  'before' | 'embedded' | 'beforeListening' | 'tuned',
  { v8Flags: number; cacheNumbers: boolean }
>

describe('process-wide state', () => {
  let states: States

  before(async function () {
    this.timeout(120_000)
    const dataDir = await mkdtemp(join(tmpdir(), 'grapevine-global-'))
    try {
      const child = join(import.meta.dirname, 'global-state-child.ts')
      states = JSON.parse((await promisify(execFile)(process.execPath, [child, dataDir])).stdout) as States
    } finally {
      await rm(dataDir, { recursive: true })
    }
  })

  it('is unchanged by importing the package and running a node', () => {
    assert.deepEqual(states.embedded, states.before)
  })

  it('keeps its V8 flags, and so its compile cache, until a tuned process opens a listener', () => {
    assert.equal(states.beforeListening.v8Flags, states.before.v8Flags)
  })

  it('is changed by the tuning that the grapevine command applies', () => {
    assert.notEqual(states.tuned.v8Flags, states.before.v8Flags)
    assert.equal(states.tuned.cacheNumbers, false)
  })
})
