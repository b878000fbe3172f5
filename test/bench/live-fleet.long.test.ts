import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { executeBench, planBench } from '../../bench/bench-command.ts'
import type { BenchReport } from '../../bench/report/bench-report.ts'
import { scoped } from '../../bench/scope.ts'

describe('grapevine bench live-fleet', function () {
  this.timeout(240_000)

  // The test runner installs the programs that a file runs.
  before(() => {
    execFileSync('etcd', ['--version'])
    spawnSync('mosquitto', ['-h'])
  })

  it('reports and plots the return of every device, for Grapevine and Mosquitto', () =>
    scoped({ cores: null, signal: new AbortController().signal }, async ({ directory, signal }) => {
      const [json, html] = [join(directory, 'report.json'), join(directory, 'report.html')]
      const plan = planBench({
        scenarios: ['live-fleet'],
        flags: { nodes: 2, devices: 50 },
        against: 'mosquitto',
        seconds: '1',
        repeat: '1',
        mqtt: '3.1.1',
        command: '',
        json,
        html,
      })
      assert(!('mistake' in plan))
      const lines: string[] = []
      const print = (line: string) => void lines.push(line)
      assert(
        await executeBench(plan, { table: print, progress: print, json: print }, signal),
        lines.join('\n'),
      )
      const results = (JSON.parse(readFileSync(json, 'utf8')) as BenchReport).scenarios[0]?.results ?? []
      assert.deepEqual(
        results.map(({ label }) => label),
        ['grapevine', 'mosquitto'],
      )
      for (const { median, runs } of results) {
        const curve = runs[0]?.connectedCurve ?? []
        assert.deepEqual(
          [curve[0], curve.at(-1), median['storedOnline']],
          [[0, 0], [median['seconds'], 50], 50],
        )
      }
      assert.match(lines.join('\n'), /returning: 50 of 50 devices online/)
      assert.match(readFileSync(html, 'utf8'), /<figcaption>connected devices/)
    }))
})
