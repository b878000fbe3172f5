import { writeSync } from 'node:fs'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { openLevelStore } from './harnesses.ts'
import type { SyncMode } from '../../src/storage/level-store.ts'

/*
 * Child process: `level-store-child.ts DIR SYNC [COMMITS [PREFIX]]`. Appends two-key batches in a loop and prints
 * `committed N` for each commit. Every key starts with PREFIX. Kills itself with SIGKILL after COMMITS commits. Prints
 * `failed CODE` and exits if a write fails.
 */
const [dir = '', sync = 'batch', commits, prefix = ''] = process.argv.slice(2)
let commitsLeft = Number(commits ?? Infinity)
// The file size limit must fail the write, not kill the process. Node also ignores this signal by default.
process.on('SIGXFSZ', () => undefined)
const store = await openLevelStore(dir, sync as SyncMode)
// Write directly to the file descriptor, so that no output is lost on SIGKILL.
store.onCommitted(upTo => {
  writeSync(1, `committed ${upTo}\n`)
  if (--commitsLeft === 0) process.kill(process.pid, 'SIGKILL')
})
store.onFailed(error => {
  writeSync(1, `failed ${'code' in error ? String(error.code) : ''}\n`)
  let thrown: unknown
  try {
    store.append(batch(store.appended + 1))
  } catch (reason) {
    thrown = reason
  }
  writeSync(1, `append throws ${thrown === error ? 'the failure' : 'something else'}\n`)
  store.flush().then(
    () => writeSync(1, 'flush resolves\n'),
    () => writeSync(1, 'flush rejects\n'),
  )
  void store.close().then(() => {
    writeSync(1, 'closed\n')
    process.exit(0)
  })
})

function batch(sequence: number): StoreOperation[] {
  const value = Buffer.from(Array.from({ length: 200 }, (_, i) => (sequence * 31 + i * i) & 0xff))
  return [
    { type: 'put', key: `${prefix}left/${sequence}`, value },
    { type: 'put', key: `${prefix}right/${sequence}`, value },
  ]
}

function appendSome(): void {
  if (store.appended - store.committed > 1000) return
  for (let i = 0; i < 20; i++) store.append(batch(store.appended + 1))
}

setInterval(() => {
  try {
    appendSome()
  } catch {
    // `append` throws after a failed write, which the `onFailed` listener reports.
  }
}, 1)
