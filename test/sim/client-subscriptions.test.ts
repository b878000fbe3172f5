import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import { ClientSubscriptions } from '../../sim/clients/client-subscriptions.ts'
import { History, type ConnectionRecord } from '../../sim/clients/history.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

describe('a simulated user that resumes a session', () => {
  const accepted = { reasonCode: 0, connackMs: 1, closedMs: 2 }
  const refused = { reasonCode: 0x87 }
  const unanswered = {}

  /** `attempts` are the connections in between. */
  function subscribesAgain(...attempts: Partial<ConnectionRecord>[]): boolean {
    const history = new History()
    const connect = (attempt: Partial<ConnectionRecord>) =>
      history.connections.push({ clientId: 'a', ...attempt } as ConnectionRecord)
    const subscriptions = new ClientSubscriptions(
      { clock: new VirtualClock(), history },
      { clientId: 'a', username: 'ann' } as ClientProfile,
      { connection: () => history.connections.at(-1), nextPacketId: () => 1, send: () => undefined },
    )
    connect(accepted)
    subscriptions.add({ filter: 't', qos: 1, barrier: 'local' })
    subscriptions.onAcknowledged({ cmd: 'suback', messageId: 1, granted: [1] })
    for (const attempt of [...attempts, accepted]) connect(attempt)
    subscriptions.resume(true)
    return subscriptions.isPending(1)
  }

  it('subscribes again only if it missed a CONNACK after it was refused', () => {
    assert.equal(subscribesAgain(refused, unanswered), true)
    assert.equal(subscribesAgain(unanswered, refused), false)
    assert.equal(subscribesAgain(unanswered), false)
  })

  it('has missed a CONNACK that arrived after it dropped the connection', () => {
    const late = { ...accepted, connackMs: 3 }
    assert.equal(subscribesAgain(refused, late), true)
    assert.equal(subscribesAgain(refused, accepted), false)
    assert.equal(subscribesAgain(late), false)
  })
})
