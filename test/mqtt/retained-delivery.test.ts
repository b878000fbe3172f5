import assert from 'node:assert/strict'
import { TopicTreeRetainedIndex } from '../../routing/retained/retained-index.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { LocalSubscription } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import { LatestChange } from '../../src/mqtt/retained/latest-change.ts'
import { RetainedDelivery } from '../../src/mqtt/retained/retained-delivery.ts'
import { ScanBudget } from '../../src/mqtt/retained/scan-budget.ts'

const match = { filter: '#' } as LocalSubscription

function message(topic: string, absentBytes?: number): Publication {
  return { topic, payload: Buffer.from(absentBytes === undefined ? 'here' : ''), absentBytes } as never
}

describe('RetainedDelivery', () => {
  let delivered: string[]
  let room: number
  let denied: string | undefined
  let asked: Map<string, (whole: Publication | undefined) => void>
  let index: TopicTreeRetainedIndex
  let delivery: RetainedDelivery

  beforeEach(() => {
    delivered = []
    room = Infinity
    denied = undefined
    asked = new Map()
    const session = {
      mayReadRetained: true,
      get canTakeRetained(): boolean {
        return room > 0
      },
      pump() {},
      isExpired: () => false,
      mayRead: (topic: string) => topic !== denied,
      deliverRetained({ topic, payload }: Publication): void {
        room--
        delivered.push(`${topic}: ${String(payload)}`)
      },
    }
    const complete = (topic: string, done: (whole: Publication | undefined) => void): void => {
      asked.set(topic, done)
    }
    /** A message counts as the client's own if its payload is `own`. */
    const publishedBy = () => (message: Publication) => String(message.payload) === 'own'
    index = new TopicTreeRetainedIndex()
    delivery = new RetainedDelivery(
      session as never,
      {
        clock: new VirtualClock(),
        stats: { heldBytes: 0 },
        retained: {
          latestChange: new LatestChange({ readSync: () => undefined }),
          complete,
          publishedBy,
          cursor: filter => index.cursor(filter),
          get: topic => index.get(topic),
          budget: new ScanBudget(new VirtualClock()),
        },
      },
      () => assert.fail('a replay was lost'),
    )
  })

  const add = (messages: Publication[], options: LocalSubscription): void => {
    for (const each of messages) index.set(each)
    delivery.release([delivery.hold(options, true)], true)
  }

  const come = (topic: string, payload?: string): void => {
    asked.get(topic)?.(
      payload === undefined ? undefined : { ...message(topic), payload: Buffer.from(payload) },
    )
  }

  it("[MQTT-3.8.3-3] omits the client's own messages with No Local, including those whose payload is fetched first", () => {
    const own = { ...message('own'), payload: Buffer.from('own') }
    const messages = (): Publication[] => [own, message('a', 2000), message('b')]
    add(messages(), { ...match, noLocal: true })
    come('a', 'own')
    assert.deepEqual(delivered, ['b: here'])
    add(messages(), match)
    come('a', 'own')
    assert.deepEqual(delivered, ['b: here', 'own: own', 'a: own', 'b: here'])
  })

  it('holds later messages while a payload is being fetched, and skips one that cannot be found', () => {
    add([message('a'), message('b', 2000), message('c'), message('d', 2000), message('e')], match)
    assert.deepEqual(delivered, ['a: here'])
    come('d')
    assert.deepEqual(delivered, ['a: here'])
    come('b', 'came')
    assert.deepEqual(delivered, ['a: here', 'b: came', 'c: here', 'e: here'])
    assert(delivery.isDone)
  })

  it('skips a message whose payload was not fetched because the ACL denied it, even if the ACL allows it later', () => {
    room = 1
    denied = 'b'
    add([message('a'), message('b', 2000), message('c')], match)
    denied = undefined
    room = Infinity
    delivery.pump()
    assert.deepEqual(delivered, ['a: here', 'c: here'])
    assert(delivery.isDone)
  })

  it('prefetches up to eight payloads from other nodes, and fetches a large one only when it is next', () => {
    const many = Array.from({ length: 20 }, (_, i) => message(`t/${i}`, 2000))
    add([...many, message('big', 100_000), message('behind', 2000)], match)
    assert.equal(asked.size, 8)
    for (let i = 0; i < 19; i++) come(`t/${i}`, 'x')
    assert.equal(delivered.length, 19)
    assert.deepEqual([asked.has('big'), asked.size], [false, 20])
    come('t/19', 'x')
    assert.deepEqual([asked.has('big'), asked.has('behind')], [true, true])
  })

  it('fetches nothing while the client is blocked, and delivers nothing after close()', () => {
    room = 0
    add([message('a', 2000), message('b', 2000)], match)
    assert.equal(asked.size, 0)
    room = 10
    delivery.pump()
    assert.equal(asked.size, 2)
    delivery.close()
    come('a', 'late')
    come('b', 'late')
    assert.deepEqual(delivered, [])
  })
})
