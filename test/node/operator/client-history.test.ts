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
