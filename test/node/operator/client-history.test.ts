import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { ClientHistory } from '../../../src/node/operator/client-history.ts'

const { clientHistoryEventsMax, clientHistoryEventsPerClientMax } = limits

describe('ClientHistory', () => {
  let atMs = 0
  let history: ClientHistory
  const happen = (clientId: string, detail = ''): void => {
    atMs++
    history.record({ kind: 'dropping', clientId, detail })
  }

  beforeEach(() => (history = new ClientHistory({ wallNow: () => atMs })))

  it('keeps the latest events of each client, even when one client flaps', () => {
    happen('quiet', 'once')
    for (let i = 0; i < clientHistoryEventsMax * 2; i++) happen('noisy', String(i))
    assert.equal(history.historyOf('quiet').length, 1)
    const noisy = history.historyOf('noisy')
    assert.equal(noisy.length, clientHistoryEventsPerClientMax)
    assert.deepEqual(noisy.at(-1), {
      atMs,
      event: { kind: 'dropping', clientId: 'noisy', detail: String(clientHistoryEventsMax * 2 - 1) },
    })
  })

  const endpoint = { username: 'ann', remote: '127.0.0.1:1' }
  const refuse = (clientId: string): void =>
    history.record({ ...endpoint, kind: 'refused', clientId, cause: 'lost', detail: '', dropped: 0 })

  it('truncates the user name and the detail of an accepted client', () => {
    const long = 'x'.repeat(65_000)
    const ended = { kind: 'disconnected', clientId: 'pump', cause: 'lost', dropped: 0 } as const
    history.record({ ...endpoint, ...ended, username: long, detail: long })
    const short = `${long.slice(0, limits.clientHistoryTextLengthMax)}…`
    assert.deepEqual(history.historyOf('pump')[0]?.event, {
      ...endpoint,
      ...ended,
      username: short,
      detail: short,
    })
  })

  it('counts consecutive denied messages in one entry, with a truncated topic', () => {
    happen('pump')
    for (let i = 0; i < 100; i++)
      history.record({ ...endpoint, kind: 'publish-denied', clientId: 'pump', topic: 'x'.repeat(65_000) })
    const events = history.historyOf('pump')
    assert.deepEqual(
      events.map(({ count }) => count),
      [undefined, 100],
    )
    assert.ok(JSON.stringify(events).length < 1000)
  })

  it('lists a limited number of refusals, with one entry for a client that retries', () => {
    for (let i = 0; i < 1000; i++) refuse(`client-${i}`)
    for (let i = 0; i < 200; i++) refuse('x'.repeat(65_000))
    const refusals = history.refusals().map(({ event, count }) => [event.clientId, count])
    assert.equal(refusals.length, limits.listedRefusalsMax)
    assert.deepEqual(refusals.slice(-2), [
      ['client-999', 1],
      [`${'x'.repeat(limits.clientHistoryTextLengthMax)}…`, 200],
    ])
  })

  it('evicts the least recently active clients and stays within its limit', () => {
    for (let i = 0; i < clientHistoryEventsMax * 3; i++) {
      happen(`client-${i}`)
      if (i % 1000 === 0) happen('regular')
    }
    let count = 0
    for (let i = 0; i < clientHistoryEventsMax * 3; i++) count += history.historyOf(`client-${i}`).length
    assert.ok(count >= clientHistoryEventsMax / 2 - 100 && count <= clientHistoryEventsMax, String(count))
    assert.equal(history.historyOf(`client-${clientHistoryEventsMax * 3 - 1}`).length, 1)
    assert.equal(history.historyOf('client-0').length, 0)
    assert.equal(history.historyOf('regular').length, clientHistoryEventsPerClientMax)
  })
})
