import assert from 'node:assert/strict'
import { SequencedStore } from '../../src/storage/sequenced-store.ts'

class ScriptedStore extends SequencedStore {
  readonly append = (): number => this.nextSequence(1)
  readonly commit = (upTo: number): void => this.markCommitted(upTo)
  readonly fail = (error: Error): void => this.markFailed(error)
}

describe('SequencedStore', () => {
  it('rejects a flush if the store fails after committing only the earlier batches', async () => {
    const store = new ScriptedStore()
    const first = store.append()
    store.append()
    const flushed = store.flush()
    store.commit(first)
    store.fail(new Error('the disk is full'))
    await assert.rejects(flushed, /the disk is full/)
  })
})
