import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { ClientRules } from '../../../src/auth/client-rules.ts'
import { ClientDirectory } from '../../../src/mqtt/connection/client-directory.ts'
import { sessionSorter } from '../../../src/node/operator/session-sorter.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { session, subscription } from '../../contract/session-journal-contract.ts'
import { sessionJournal } from '../../storage/harnesses.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

/** The number of sessions that a node loads before any stays cold. */
const LOADED_AT_START = 1000
const EXPIRY_SECONDS = 700

describe('Cold sessions', () => {
  let harness: MqttHarness
  let store: MemoryStore
  let clock: VirtualClock
  const held = () => harness.broker.sessions.held

  beforeEach(async () => {
    clock = new VirtualClock()
    store = new MemoryStore({ clock })
    const journal = sessionJournal(store)
    const others = Array.from({ length: LOADED_AT_START }, (_, i) => `a-${i}`)
    for (const name of [...others, 'guest', 'reader']) {
      journal.putSession({ ...session(name), expiryIntervalSeconds: EXPIRY_SECONDS, username: name })
      journal.putSubscription(name, subscription(`inbox/${name}`))
    }
    await clock.advance(1)
    harness = new MqttHarness({}, store, false)
  })

  it('are routed under the ACL that is current when they are loaded', async () => {
    await harness.restore()
    const judge = ({ username }: { username?: string | undefined }) => username === 'reader' || undefined
    harness.broker.setAccess({ rules: new ClientRules([{ judge, mayReadSome: () => true }]) })
    assert.deepEqual(held().cold.clientIds(), ['guest', 'reader'])
    assert.deepEqual(harness.local.match('inbox/guest'), [])
    assert.equal(harness.local.match('inbox/reader')[0]?.subscriber, held().get('reader'))
  })

  it('are sorted and filtered without being loaded', async () => {
    await harness.restore()
    const clients = new ClientDirectory(harness.broker.sessions, harness.timeline, {})
    const sortedPage = sessionSorter(clients, { defer: task => void setImmediate(task) })
    const { sessions } = await sortedPage({ prefix: '', user: 'guest', sort: 'queued', limit: 5 })
    assert.equal(held().cold.size, 2)
    held().cold.load('guest')
    assert.deepEqual(sessions, [clients.describe('guest')])
  })

  it('expire on time even if they are never verified', async () => {
    await harness.restore()
    harness.broker.serve('0.0.0')
    await harness.clock.advance((EXPIRY_SECONDS - 70) * 1000)
    assert.equal(held().cold.size, 2)
    await harness.clock.advance(72_000)
    assert.deepEqual([held().size, harness.local.subscriptionCount], [0, 0])
  })

  it('count their expiry from the first restart after a crash, as loaded sessions do', async () => {
    await harness.restore()
    harness.broker.serve('0.0.0')
    const restartedAtMs = ['a-0', 'guest'].map(clientId => held().get(clientId)?.disconnectedAtMs)
    await harness.clock.advance(2000)
    await clock.advance(1)
    const stored = new Map<string, number | undefined>()
    await sessionJournal(store).load(
      ({ session }) => stored.set(session.clientId, session.disconnectedAtMs),
      1,
    )
    assert(!restartedAtMs.includes(undefined))
    assert.deepEqual([stored.get('a-0'), stored.get('guest')], restartedAtMs)
  })

  it('are loaded before the node serves if the heap might not hold them', async () => {
    Object.assign(harness.room, { isHeapAmple: false })
    await harness.restore()
    assert.deepEqual([held().cold.size, held().size], [0, LOADED_AT_START + 2])
  })

  it('fail the start with HEAP_TOO_SMALL if the heap does not hold them', async () => {
    Object.assign(harness.room, { isHeapAmple: false })
    Object.defineProperty(harness.room, 'isExhausted', { get: () => held().loaded.has('guest') })
    await assert.rejects(harness.restore(), { code: 'HEAP_TOO_SMALL' })
  })
})
