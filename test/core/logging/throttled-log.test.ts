import assert from 'node:assert/strict'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'

describe('ThrottledLog', () => {
  function start() {
    const clock = new VirtualClock()
    const lines: string[] = []
    return { clock, lines, log: new ThrottledLog(clock, (detail, count) => lines.push(`${count} ${detail}`)) }
  }

  it('reports what it has held back when the minute ends, without a further occurrence', async () => {
    const { clock, lines, log } = start()
    for (const detail of ['a', 'b', 'c']) log.note(detail)
    await clock.advance(59_000)
    assert.deepEqual(lines, ['1 a'])
    await clock.advance(2000)
    log.note('d')
    assert.deepEqual(lines, ['1 a', '2 c'])
    await clock.advance(600_000)
    assert.deepEqual(lines, ['1 a', '2 c', '1 d'])
  })

  it('reports each occurrence once if it is flushed early', async () => {
    const { clock, lines, log } = start()
    for (const detail of ['a', 'b']) log.note(detail)
    log.flush()
    log.flush()
    await clock.advance(600_000)
    assert.deepEqual(lines, ['1 a', '1 b'])
  })
})
