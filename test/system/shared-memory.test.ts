import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import type { SharedMemory } from '../../core/ports/shared-memory.ts'
import { loadSharedMemory } from '../../src/system/shared-memory.ts'

const BYTES = 8192
const MODULE = import.meta.resolve('../../src/system/shared-memory.ts')

describe('Shared memory', () => {
  let memory: SharedMemory

  beforeEach(function () {
    if (process.platform !== 'linux') this.skip()
    memory = loadSharedMemory() ?? assert.fail('FFI is unavailable')
  })

  it('is visible to another process, and mapped there until that process is killed', async () => {
    const region = memory.create(BYTES)!
    const words = new Int32Array(region.buffer)
    words[0] = 20
    assert.equal(region.isMappedElsewhere(), false)
    const script = `
      const { loadSharedMemory } = await import(${JSON.stringify(MODULE)})
      const words = new Int32Array(loadSharedMemory().open(${region.id}, ${BYTES}).buffer)
      Atomics.store(words, words.length - 1, words[0] + 1)
      console.log('written')
      process.stdin.resume()`
    const child = spawn(process.execPath, ['--input-type=module', '--eval', script])
    await once(child.stdout, 'data')
    const seen = [words.at(-1), region.isMappedElsewhere()]
    child.kill('SIGKILL')
    await once(child, 'exit')
    assert.deepEqual([...seen, region.isMappedElsewhere()], [21, true, false])
    region.close()
  })

  it('cannot be opened with another size, or after its last mapping has been closed', () => {
    const region = memory.create(BYTES)!
    assert.equal(memory.open(region.id, 2 * BYTES), undefined)
    const second = memory.open(region.id, BYTES)!
    region.close()
    assert.equal(new Uint8Array(second.buffer)[0], 0)
    second.close()
    assert.equal(memory.open(region.id, BYTES), undefined)
  })

  it('is refused without an exception if it exceeds the address space', () => {
    assert.equal(memory.create(2 ** 52), undefined)
  })
})
