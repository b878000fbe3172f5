import assert from 'node:assert/strict'
import { parseConfig } from '../../src/config/parse-config.ts'
import { workerCount } from '../../src/config/worker-count.ts'
import { checkWorkerResources } from '../../src/workers/worker-resources.ts'
import { silentLogger } from '../support/silent-logger.ts'

const GIB = 2 ** 30
const machine = { cores: 4, memoryBytes: 16 * GIB, filesMax: 65_536 }

describe('The number of workers', () => {
  it('equals the core count with "auto", but is limited by memory and is at most 64', () => {
    const config = parseConfig({ auth: { anonymous: true }, node: { workers: 'auto' } })
    const on = (cores: number, gib: number): number => workerCount(config, { cores, memoryBytes: gib * GIB })
    assert.deepEqual([on(4, 16), on(64, 2), on(8, 0.1), on(192, 512)], [4, 8, 1, 64])
  })

  it('is refused with advice if memory or open files are insufficient', () => {
    assert.throws(
      () => checkWorkerResources(4, { ...machine, memoryBytes: GIB / 2 }, silentLogger),
      /4 workers need at least 768 MiB .* has 512 MiB; set 2 or auto/,
    )
    assert.throws(
      () => checkWorkerResources(64, { ...machine, filesMax: 1024 }, silentLogger),
      /needs at least 1152 open files, but the limit is 1024; .*ulimit -n/,
    )
  })

  it('may exceed what "auto" chooses, down to 192 MiB per worker', () => {
    assert.doesNotThrow(() => checkWorkerResources(4, { ...machine, memoryBytes: 0.75 * GIB }, silentLogger))
  })

  it('may exceed the core count, with a warning', () => {
    const warnings: unknown[] = []
    const logger = { ...silentLogger, warn: (_: string, fields?: object) => void warnings.push(fields) }
    for (const count of [4, 5]) checkWorkerResources(count, machine, logger)
    assert.deepEqual(warnings, [{ event: 'worker.too-many', workers: 5, cores: 4 }])
  })
})
