/** Loaded into each mocha process: logs the CPU time of each top-level suite, with that of the child processes that have ended. */
import { appendFileSync, readFileSync } from 'node:fs'

const MS_PER_TICK = 10

let loggedMs = 0

function cpuMs(): number {
  // utime, stime, cutime and cstime in proc_pid_stat(5)
  const ticks = readFileSync('/proc/self/stat', 'utf8')
    .replace(/^.*\) /, '')
    .split(' ')
    .slice(11, 15)
  return ticks.reduce((sum, count) => sum + Number(count), 0) * MS_PER_TICK
}

export const mochaHooks: Mocha.RootHookObject = {
  beforeAll(this: Mocha.Context) {
    const log = process.env['CPU_TIME_LOG']
    if (log === undefined || process.platform !== 'linux') return
    for (const suite of this.test?.parent?.suites ?? [])
      suite.afterAll('log the CPU time', () => {
        const usedMs = cpuMs() - loggedMs
        loggedMs += usedMs
        appendFileSync(log, `${usedMs} ${suite.file ?? ''}\n`)
      })
  },
}
