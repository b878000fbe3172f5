import assert from 'node:assert/strict'
import { CommitProgress } from '../../src/storage/commit-progress.ts'

describe('CommitProgress', () => {
  it('rejects a flush if the store fails after committing only the earlier batches', async () => {
    const progress = new CommitProgress()
    const first = progress.append(1)
    progress.append(1)
    const flushed = progress.flush()
    progress.commit(first)
    progress.fail(new Error('the disk is full'))
    await assert.rejects(flushed, /the disk is full/)
  })
})
