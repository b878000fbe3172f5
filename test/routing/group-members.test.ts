import assert from 'node:assert/strict'
import type { LocalDelivery } from '../../core/ports/routing.ts'
import { eligibility } from '../../core/shared-members.ts'
import { GroupMembers } from '../../routing/index/group-members.ts'
import { publication } from './support/forwarding-node.ts'

const MEMBERS = 2000
const MESSAGES = 200

describe('A shared subscription with many stalled members', () => {
  let group: GroupMembers
  let subscribers: LocalDelivery[]
  let responsive: Set<string>
  let examinedCount: number

  beforeEach(() => {
    group = new GroupMembers('g', 't')
    responsive = new Set()
    examinedCount = 0
    subscribers = Array.from({ length: MEMBERS }, (_, i) => ({
      clientId: `worker-${i}`,
      isConnected: true,
      get isStalled() {
        return !responsive.has(this.clientId)
      },
      get canTakeShared() {
        examinedCount++
        return responsive.has(this.clientId)
      },
      hasRoomFor: () => ++examinedCount > 0,
      deliver: () => assert.fail('the group only chooses'),
    }))
    const options = { filter: 't', group: 'g', qos: 1, noLocal: false, retainAsPublished: false } as const
    for (const subscriber of subscribers) group.put({ ...options, subscriptionIdentifiers: [], subscriber })
  })

  function recipients(isKeyed: boolean): Set<string | undefined> {
    const next = (i: number) =>
      group.next(isKeyed ? i * 7919 : undefined, eligibility.any, publication('m', 1), isKeyed)
    return new Set(Array.from({ length: MESSAGES }, (_, i) => next(i)?.subscriber.clientId))
  }

  for (const isKeyed of [false, true]) {
    const strategy = isKeyed ? 'by key' : 'in turn'

    it(`examines only a few to choose a member ${strategy}`, () => {
      assert.equal(recipients(isKeyed).size, MESSAGES)
      assert.ok(examinedCount < 20 * MESSAGES, `examined ${examinedCount} members`)
    })

    it(`finds the members that have recovered ${strategy}, as quickly`, () => {
      for (const subscriber of [subscribers[7]!, subscribers[1234]!]) {
        responsive.add(subscriber.clientId)
        group.refresh(subscriber)
      }
      assert.deepEqual(recipients(isKeyed), responsive)
      assert.ok(examinedCount < 20 * MESSAGES, `examined ${examinedCount} members`)
    })
  }
})

describe('A shared subscription with a member at QoS 0', () => {
  it('gives a message that exceeds its Maximum Packet Size to another member, even a busy one', () => {
    const group = new GroupMembers('g', 't')
    const options = {
      filter: 't',
      group: 'g',
      noLocal: false,
      retainAsPublished: false,
      subscriptionIdentifiers: [],
    }
    const subscriber = {
      isConnected: true,
      hasRoomFor: () => true,
      deliver: () => assert.fail('the group only chooses'),
    }
    group.put({
      ...options,
      qos: 0,
      subscriber: { ...subscriber, clientId: 'small', canTakeShared: true, sizeLimit: () => 50 },
    })
    group.put({ ...options, qos: 1, subscriber: { ...subscriber, clientId: 'busy', canTakeShared: false } })
    const recipientOf = (payload: string) =>
      group.next(undefined, eligibility.any, publication(payload, 1))?.subscriber.clientId
    assert.deepEqual([recipientOf('x'), recipientOf('x'.repeat(100))], ['small', 'busy'])
  })
})
