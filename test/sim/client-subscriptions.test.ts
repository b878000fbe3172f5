import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import { ClientSubscriptions } from '../../sim/clients/client-subscriptions.ts'
import { History, type ConnectionRecord } from '../../sim/clients/history.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

describe('a simulated user that resumes a session', () => {
  /** `attempts` are the reason codes of the CONNECTs in between; undefined is a lost CONNACK. */
  function subscribesAgain(...attempts: (number | undefined)[]): boolean {
    const history = new History()
    const connect = (reasonCode?: number) =>
      history.connections.push({ clientId: 'a', reasonCode } as ConnectionRecord)
    const subscriptions = new ClientSubscriptions(
      { clock: new VirtualClock(), history },
      { clientId: 'a', username: 'ann' } as ClientProfile,
      { connection: () => history.connections.at(-1), nextPacketId: () => 1, send: () => undefined },
    )
    connect(0)
    subscriptions.add({ filter: 't', qos: 1, barrier: 'local' })
    subscriptions.onAcknowledged({ cmd: 'suback', messageId: 1, granted: [1] })
    for (const reasonCode of [...attempts, 0]) connect(reasonCode)
    subscriptions.resume(true)
    return subscriptions.isPending(1)
  }

  it('subscribes again only if it missed a CONNACK after it was refused', () => {
    assert.equal(subscribesAgain(0x87, undefined), true)
    assert.equal(subscribesAgain(undefined, 0x87), false)
    assert.equal(subscribesAgain(undefined), false)
  })
})
