import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { EmbeddedCoordinationStore } from '../../../coordination/embedded/embedded-coordination-store.ts'
import { HostedCoordinationStore } from '../../../coordination/embedded/hosted-coordination-store.ts'
import { hostStore } from '../../../coordination/embedded/store-host.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { coordinationStoreContract } from '../../contract/coordination-store-contract.ts'

interface Hosted {
  readonly stores: readonly CoordinationStore[]
  endParent(): Promise<void>
  close(): Promise<void>
}

async function hosted(count: number, options: { timeoutMs?: number } = {}): Promise<Hosted> {
  const clock = new SystemClock()
  const dir = await mkdtemp(join(tmpdir(), 'hosted-'))
  const path = join(dir, 'store')
  const store = await EmbeddedCoordinationStore.open({
    store: new MemoryStore({ clock }),
    clock,
    random: new SeededRandom(1),
  })
  const host = await hostStore(store, path)
  const stores = await Promise.all(
    Array.from({ length: count }, () => HostedCoordinationStore.connect(path, { clock, ...options })),
  )
  return {
    stores,
    endParent: () => host.close(),
    close: async () => {
      for (const one of stores) await one.close()
      await host.close()
      await store.close()
      await rm(dir, { recursive: true })
    },
  }
}

coordinationStoreContract('HostedCoordinationStore', async () => {
  const { stores, close } = await hosted(1)
  const [subject = assert.fail()] = stores
  return { subject, advance: ms => delay(ms), close }
})

describe('a hosted coordination store that clients reach through a local socket', () => {
  const put = (key: string, value: string) => ({
    compare: [{ key, target: 'modRevision', is: 'equal', revision: 0 } as const],
    success: [{ type: 'put', key, value: Buffer.from(value) } as const],
    failure: [{ type: 'get', key } as const],
  })

  it('lets exactly one of two clients create a key, and then returns the value that the winner wrote', async () => {
    const { stores, close } = await hosted(2)
    const [one = assert.fail(), other = assert.fail()] = stores
    const outcomes = await Promise.all([one.transact(put('/k', 'one')), other.transact(put('/k', 'other'))])
    const succeeded = outcomes.map(outcome => outcome.outcome === 'done' && outcome.result.succeeded)
    assert.deepEqual(succeeded.toSorted(), [false, true])
    const { entry } = await other.get('/k')
    assert.equal(Buffer.from(entry?.value ?? []).toString(), succeeded[0] === true ? 'one' : 'other')
    await close()
  })

  it('does not time out a call because the calling process has stalled', async () => {
    const timeoutMs = 100
    const { stores, close } = await hosted(1, { timeoutMs })
    const [store = assert.fail()] = stores
    const writing = store.transact(put('/k', 'value'))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * timeoutMs)
    const { outcome } = await writing
    await close()
    assert.equal(outcome, 'done')
  })

  it('refuses new calls after the host has closed, but does not report an in-flight write as unapplied', async () => {
    const { stores, endParent, close } = await hosted(1)
    const [store = assert.fail()] = stores
    await store.get('/k')
    const writing = store.transact(put('/k', 'late'))
    await endParent()
    assert.notEqual((await writing).outcome, 'unavailable')
    assert.equal((await store.transact(put('/k', 'later'))).outcome, 'unavailable')
    await assert.rejects(store.get('/k'), { code: 'COORDINATION_UNAVAILABLE' })
    await close()
  })
})
