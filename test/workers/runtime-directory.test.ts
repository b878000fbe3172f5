import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createRuntimeDirectory, removeStaleRuntimeDirectories } from '../../src/workers/runtime-directory.ts'

describe('the socket directory of a node with workers', () => {
  it('is removed from the temporary directory by the next start after a crash, unlike that of another node', async () => {
    const dataDir = await mkdtemp(join(tmpdir(), 'data-'))
    const otherDataDir = await mkdtemp(join(tmpdir(), 'data-'))
    const crashed = await createRuntimeDirectory(dataDir)
    const other = await createRuntimeDirectory(otherDataDir)
    const own = await createRuntimeDirectory(dataDir)
    try {
      await removeStaleRuntimeDirectories(dataDir, own)
      assert.deepEqual(
        [crashed, other, own].map(({ path }) => existsSync(path)),
        [false, true, true],
      )
    } finally {
      for (const directory of [crashed, other, own]) await directory.remove()
      for (const directory of [dataDir, otherDataDir]) await rm(directory, { recursive: true })
    }
  })
})
