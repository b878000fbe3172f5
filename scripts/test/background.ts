/** Loaded into each mocha process of a background test group: lowers its CPU priority and extends its timeouts. */
import { writeFileSync } from 'node:fs'
import { constants, setPriority } from 'node:os'
import Mocha from 'mocha'

/** A background test can be starved for minutes, so a shorter timeout would report load instead of a hang. */
const TIMEOUT_MIN_MS = 1_500_000

setPriority(constants.priority.PRIORITY_LOW)
try {
  // With autogroups, Linux divides CPU time among sessions first, so lower the priority of this session too.
  writeFileSync('/proc/self/autogroup', String(constants.priority.PRIORITY_LOW))
} catch {
  // Without autogroups, the process priority is enough.
}

// Patch `timeout` itself: mocha's --timeout is only a default, which suites and tests override.
const { prototype } = Mocha.Runnable
const timeout = Reflect.get(prototype, 'timeout') as (this: Mocha.Runnable, ...ms: number[]) => unknown
Reflect.set(prototype, 'timeout', function (this: Mocha.Runnable, ...ms: number[]) {
  return ms.length === 0 ? timeout.call(this) : timeout.call(this, TIMEOUT_MIN_MS)
})
