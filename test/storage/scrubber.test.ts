import assert from 'node:assert/strict'
import { DamageReport } from '../../core/damage-report.ts'
import type { StoreFiles, StorePage } from '../../core/ports/storage/store.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { Scrubber } from '../../src/storage/integrity/scrubber.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('Scrubber', () => {
  it('checks the log every ten seconds, but reads a small store only every ten minutes', async () => {
    const clock = new VirtualClock()
    const report = new DamageReport()
    let logChecks = 0
    const files: StoreFiles = {
      verify: () => Promise.resolve(),
      scan: async function* (): AsyncIterable<StorePage> {
        yield await Promise.resolve([])
      },
      replaceLostLog: () => {
        logChecks++
        return Promise.resolve()
      },
      onDamage: () => undefined,
    }
    const disk = Object.assign(new MemoryStore({ clock }), { files })
    const context = { clock, report, logger: silentLogger, scrubBytesPerSecond: 8 * 1024 * 1024 }
    new Scrubber(disk, context, () => undefined).start({
      shedding: undefined,
      sources: () => [],
      givesUp: () => false,
      onUnrecoverable: () => undefined,
    })
    await clock.advance(595_000)
    assert.deepEqual([report.scrubPasses, logChecks], [0, 59])
    await clock.advance(610_000)
    assert.deepEqual([report.scrubPasses, logChecks], [2, 120])
  })
})
