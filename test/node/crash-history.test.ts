import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CrashHistory } from '../../src/node/crash-history.ts'
import type { NoteFile } from '../../core/ports/note-file.ts'
import { silentLogger } from '../support/silent-logger.ts'

const MINUTE_MS = 60_000

describe('CrashHistory', () => {
  let clock: VirtualClock
  let text: string | undefined
  const savedFile: NoteFile = {
    read: () => Promise.resolve(text),
    write: async written => void (text = written),
  }

  async function start(file = savedFile): Promise<CrashHistory> {
    await clock.advance(MINUTE_MS)
    const history = new CrashHistory(file, { clock, logger: silentLogger })
    await history.open()
    return history
  }
  const stateOf = (history: CrashHistory) => [history.metric.read(), history.findings(undefined).length]

  beforeEach(() => {
    clock = new VirtualClock()
    text = undefined
  })

  it('does not count clean stops', async () => {
    for (let count = 0; count < 5; count++) await (await start()).close()
    assert.deepEqual(stateOf(await start()), [0, 0])
  })

  it('warns from the third crash or fatal error, until an hour after the first', async () => {
    await start()
    const failing = await start()
    failing.markFailed()
    await failing.close()
    assert.deepEqual(stateOf(await start()), [2, 0])
    const history = await start()
    assert.deepEqual(stateOf(history), [3, 1])
    await clock.advance(58 * MINUTE_MS + 1)
    assert.deepEqual(stateOf(history), [2, 0])
  })

  it('keeps the crashes through a clean stop or a refused start', async () => {
    for (let count = 0; count < 3; count++) await start()
    await (await start()).close()
    assert.deepEqual(stateOf(await start()), [3, 1])
  })

  it('ignores garbage, and crashes that a wrong clock dated in the future', async () => {
    text = `garbage\n${clock.wallNow() + 100 * MINUTE_MS}\nrunning`
    assert.deepEqual(stateOf(await start()), [1, 0])
  })

  it('lets a node start and stop although its file is unusable', async () => {
    const fail = () => Promise.reject(new Error('the disk is full'))
    const history = await start({ read: fail, write: fail })
    await history.close()
    assert.deepEqual(stateOf(history), [0, 0])
  })
})
