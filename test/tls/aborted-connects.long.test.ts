import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import type { TestPki } from '../auth/test-pki.ts'
import { eventually } from '../support/polling.ts'
import { describeNative } from '../listeners/support/tls-engines.ts'
import {
  clientSource,
  untilConnections,
  createPki,
  run,
  startTlsBroker,
  type TlsBroker,
} from './tls-broker.ts'

const ROUNDS = 10
const CONNECTS_PER_ROUND = 20_000
/** Rounds in which the heap, the allocator's arenas and the client history reach their final sizes. */
const WARM_UP_ROUNDS = 3
const MIB = 2 ** 20
/** A leak of 120 bytes per connect exceeds this. */
const GROWTH_BYTES_MAX = 16 * MIB
/** Allows for the files of the store and the test's own admin connections. */
const EXTRA_DESCRIPTORS_MAX = 8

describeNative('the native TLS engine under connection churn @soak', function () {
  this.timeout(1_800_000)
  let pki: TestPki
  let started: TlsBroker | undefined

  before(() => (pki = createPki()))
  after(async () => {
    await started?.kill()
    pki.remove()
  })

  it('leaks neither memory nor descriptors in 200,000 connects with random aborts', async function () {
    if (spawnSync('go', ['version']).status !== 0) this.skip()
    await run('go', ['build', '-o', pki.path('churn'), clientSource('churn.go')])
    const tls = { engine: 'native', clientCaFile: pki.path('ca.pem'), clientCertificate: 'optional' }
    const broker = (started = await startTlsBroker(pki, { tls }))
    const descriptors = (): number => readdirSync(`/proc/${broker.pid}/fd`).length
    const descriptorsMax = descriptors() + EXTRA_DESCRIPTORS_MAX
    let residentMax = Infinity

    for (let round = 1; round <= ROUNDS; round++) {
      const args = [broker.tlsPort, CONNECTS_PER_ROUND, round, pki.path('device.pem'), pki.path('device.key')]
      const { stdout } = await run(pki.path('churn'), args.map(String))
      assert.deepEqual(Object.keys(JSON.parse(stdout) as object), [
        'complete',
        'connect',
        'handshake',
        'publish',
      ])
      let resident = 0
      await eventually(async () => {
        broker.collectGarbage()
        await untilConnections(broker, { native: 0, node: 0 })
        assert.ok(descriptors() <= descriptorsMax, `${descriptors()} descriptors are open`)
        resident = await broker.metric('process_resident_memory_bytes')
        assert.ok(resident <= residentMax, `${resident} bytes are resident, more than ${residentMax}`)
      })
      if (round === WARM_UP_ROUNDS) residentMax = resident + GROWTH_BYTES_MAX
      console.log(
        `      round ${round}: ${Math.round(resident / MIB)} MiB, ${descriptors()} descriptors, ${stdout.trim()}`,
      )
    }
  })
})
