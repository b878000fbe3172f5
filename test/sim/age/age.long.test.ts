import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { AgeDocument } from '../../../sim/age/age-command.ts'
import { spawnCli } from '../../cli/run-cli.ts'

describe('grapevine sim age @soak', function () {
  this.timeout(3_600_000)

  for (const seed of [1, 2, 3, 4, 5])
    it(`finds no growth and no violation in a year, with seed ${seed}`, async () => {
      const directory = await mkdtemp(join(tmpdir(), 'grapevine-age-'))
      try {
        const html = join(directory, 'age.html')
        const { code, stdout } = await spawnCli([
          'sim',
          'age',
          '--seed',
          String(seed),
          '--json',
          '--html',
          html,
        ])
        const { violations, growingClasses, events } = JSON.parse(stdout) as AgeDocument

        assert.deepEqual(violations, [])
        assert.deepEqual(growingClasses, [])
        assert.equal(events.drained + events.lost, 52)
        assert.match(await readFile(html, 'utf8'), /<svg/)
        assert.equal(code, 0)
      } finally {
        await rm(directory, { recursive: true })
      }
    })
})
