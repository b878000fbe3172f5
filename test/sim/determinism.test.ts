import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { EventsExhausted, VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { isolated } from '../../sim/world/ambient.ts'
import { simulate } from './support/test-simulations.ts'

const child = fileURLToPath(new URL('trace-hash-child.ts', import.meta.url))
const run = promisify(execFile)

async function hashOf(seed: number): Promise<string> {
  const { stdout } = await run(process.execPath, [child, String(seed)])
  return stdout
}

describe('A simulation', function () {
  this.timeout(120_000)

  it('produces the same trace for one seed in two processes, and a different one for another seed', async () => {
    const [one, again, other] = await Promise.all([hashOf(5), hashOf(5), hashOf(6)])
    assert.match(one, /^[0-9a-f]{16}$/)
    assert.equal(one, again)
    assert.notEqual(one, other)
  })

  it('makes the time and randomness globals throw, and refuses to run in the main thread', async () => {
    assert.equal(await simulate<string>({ kind: 'globals' }), 'all throw')
    await assert.rejects(
      isolated(
        () => Promise.resolve(),
        () => undefined,
      ),
      /never in the main thread/,
    )
  })

  it('reports an unhandled rejection', async () => {
    assert.match(await simulate<string>({ kind: 'rejection' }), /forgotten/)
  })

  it('that hangs does not block another simulation, and can be aborted', async () => {
    const stop = new AbortController()
    const endless = simulate({ kind: 'endless' }, stop.signal)
    await simulate({ kind: 'globals' })
    stop.abort()
    await assert.rejects(endless, /were stopped/)
  })

  it('that livelocks ends when it exhausts its event budget', async () => {
    const clock = new VirtualClock(undefined, 1000)
    const again = (): void => clock.defer(again)
    again()
    await assert.rejects(clock.advance(1), EventsExhausted)
  })
})
