import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const levelModule = new URL('../../src/storage/level-database.ts', import.meta.url).href

/** Writes about 200 tables, reads from each, and prints how many of them are still mapped. */
const program = `
  import { randomBytes } from 'node:crypto'
  import { readFileSync } from 'node:fs'
  import { openLevel } from '${levelModule}'
  const database = await openLevel(process.argv[1], 1024 * 1024)
  const keys = Array.from({ length: 400 }, (_, index) => String(index).padStart(3, '0'))
  for (const key of keys) await database.put(key, randomBytes(600_000))
  for (const key of keys) await database.get(key)
  console.log(readFileSync('/proc/self/maps', 'utf8').match(/\\.ldb$/gm).length)
  await database.close()
`

describe('a large store', () => {
  it('keeps fewer tables open in a process with little memory', async () => {
    const openTablesWith = async (heapMib: number): Promise<number> => {
      await using directory = await mkdtempDisposable(join(tmpdir(), 'grapevine-tables-'))
      const flags = [`--max-old-space-size=${heapMib}`, '--input-type=module']
      return Number(execFileSync(process.execPath, [...flags, '--eval', program, directory.path]))
    }
    assert.ok((await openTablesWith(8192)) > 150)
    assert.ok((await openTablesWith(256)) <= 128)
  })
})
