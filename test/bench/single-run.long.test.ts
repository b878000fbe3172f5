import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { mock } from 'node:test'
import { ownNodes } from '../../bench/peers/own-nodes.ts'
import { singleRun } from '../../bench/single-run.ts'

describe('singleRun', () => {
  /** The machine's busy time in the fake /proc/stat, at 100 ticks per second. */
  let busyTicks = 0

  beforeEach(function () {
    if (process.platform !== 'linux') this.skip()
    const { readFileSync } = fs
    mock.method(fs, 'readFileSync', (...args: Parameters<typeof readFileSync>) =>
      args[0] === '/proc/stat' ? `cpu  ${busyTicks}\n` : readFileSync(...args),
    )
    syncBuiltinESMExports()
  })

  afterEach(() => {
    mock.restoreAll()
    syncBuiltinESMExports()
  })

  async function otherCoresDuring(work: () => void): Promise<number | undefined> {
    const { otherCores } = await singleRun({
      scenario: {
        id: 'own',
        title: '',
        description: '',
        against: 'own',
        metrics: [{ key: 'none', title: '', unit: '' }],
        measure: () => {
          work()
          return Promise.resolve({ metrics: {} })
        },
      },
      peer: ownNodes,
      variant: {},
      version: 4,
      timing: { warmupMs: 0, measureMs: 0 },
      signal: new AbortController().signal,
      cores: null,
      progress: () => {},
    })
    return otherCores
  }

  it('does not count the CPU time of a scenario’s exited child process as that of other processes', async () => {
    const otherCores = await otherCoresDuring(() => {
      const spin =
        'for (let used = 0; used < 1.2e6; used = process.cpuUsage().user + process.cpuUsage().system);'
      execFileSync(process.execPath, ['-e', spin])
      busyTicks += 100
    })
    assert.equal(otherCores, 0)
  })

  it('counts CPU time that the benchmark did not use as that of other processes', async () => {
    const otherCores = await otherCoresDuring(() => {
      busyTicks += 100_000
    })
    assert((otherCores ?? 0) > 0)
  })
})
