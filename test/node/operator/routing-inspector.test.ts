import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { CountingBloom } from '../../../gossip/counting-bloom.ts'
import type { ForwardQueueStatus } from '../../../routing/forward/forwarder-stats.ts'
import { TrieLocalIndex } from '../../../routing/index/local-index.ts'
import { HashedRemoteIndex } from '../../../routing/index/remote-index.ts'
import { SharedGroups } from '../../../routing/index/shared-groups.ts'
import { SharedTickets, type SharedStrategy } from '../../../routing/index/shared-tickets.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { TopicHasher } from '../../../core/interest-hash.ts'
import { limits } from '../../../core/limits.ts'
import type { RemoteNodeInterest } from '../../../core/ports/remote-node-interest.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { RouteReason } from '../../../src/schemas/admin/routing-control.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { RoutingInspector } from '../../../src/node/operator/routing-inspector.ts'

/** A node with real indexes; the test controls everything else. */
class Inspected {
  readonly localIndex = new TrieLocalIndex()
  readonly remoteIndex = new HashedRemoteIndex('test')
  readonly sharedGroups: SharedGroups
  readonly gone = new Set<string>()
  readonly queues: ForwardQueueStatus[] = []
  retained: Publication[] = []
  isSuspended = false
  readonly routing: RoutingInspector
  readonly #hasher = new TopicHasher('test')

  constructor(strategy: SharedStrategy = 'round-robin') {
    const isLive = (nodeId: string): boolean => !this.gone.has(nodeId)
    const random = new SeededRandom(1)
    const tickets = new SharedTickets(strategy, random)
    const clock = new VirtualClock()
    this.sharedGroups = new SharedGroups('self', {
      tickets,
      random,
      clock,
      isLive,
      isResponsive: isLive,
      isLinked: isLive,
    })
    this.routing = new RoutingInspector({
      timeline: { wallAt: atMs => atMs },
      nodeId: 'self',
      topicLevelsMax: 8,
      packetBytesMax: 1024,
      acceptTimeoutMs: 1000,
      localIndex: this.localIndex,
      remoteIndex: this.remoteIndex,
      sharedGroups: this.sharedGroups,
      interest: {
        sequence: 9,
        status: () => [{ nodeId: 'n1', incarnation: 5, sequence: 12, filters: 3, known: true }],
      },
      retained: { match: topic => this.retained.filter(message => message.topic === topic) },
      transport: { isUp: nodeId => nodeId === 'n1' },
      peers: { queues: () => this.queues },
      dropsOldest: false,
      rightsOf: () => undefined,
      incarnation: () => 4,
      mayAcknowledge: () => !this.isSuspended,
    })
  }

  subscribe(clientId: string, filter: string, more: Partial<LocalSubscription> = {}): LocalSubscription {
    const subscription: LocalSubscription = {
      filter,
      group: undefined,
      qos: 1,
      noLocal: false,
      retainAsPublished: false,
      subscriptionIdentifiers: [],
      subscriber: {
        clientId,
        isConnected: true,
        canTakeShared: true,
        hasRoomFor: () => true,
        deliver: () => assert.fail('delivered'),
      },
      ...more,
    }
    this.localIndex.add(subscription)
    return subscription
  }

  remote(nodeId: string, ...exact: string[]): RemoteNodeInterest {
    const node = this.remoteIndex.node(nodeId)
    const bloom = new CountingBloom(15)
    for (const filter of exact) {
      this.#hasher.hash(filter)
      bloom.add(this.#hasher.low, this.#hasher.high)
    }
    node.begin(15)
    node.writeSegment(0, bloom.segment(0))
    node.setKnown(true)
    return node
  }

  queue(nodeId: string, more: Partial<ForwardQueueStatus> = {}): void {
    const none = { waiting: 0, isFull: false, isThroughOutbox: false, outboxMessages: 0, outboxBytes: 0 }
    this.queues.push({ nodeId, presence: 'member', ...none, ...more })
  }

  explain(topic: string, qos: QoS = 1, publisher = '') {
    return this.routing.explain({ topic, qos, publisher })
  }
}

describe('RoutingInspector', () => {
  it('lists each local subscriber once, with its filters, effective QoS and No Local', () => {
    const node = new Inspected()
    const { subscriber } = node.subscribe('both', 'a/b', { qos: 2 })
    node.subscribe('both', 'a/+', { subscriber, qos: 0 })
    node.subscribe('deaf', 'a/#', { qos: 0, noLocal: true })
    node.subscribe('other', 'b/#')
    const { local } = node.explain('a/b', 1, 'deaf')
    assert.equal(local.total, 2)
    const found = new Map(local.clients.map(item => [item.clientId, item]))
    assert.deepEqual([...(found.get('both')?.filters ?? [])].sort(), ['a/+', 'a/b'])
    assert.equal(found.get('both')?.qos, 1)
    assert.equal(found.get('both')?.skipped, false)
    assert.deepEqual(found.get('deaf'), {
      clientId: 'deaf',
      filters: ['a/#'],
      qos: 0,
      noLocal: true,
      skipped: true,
      denied: false,
      outcome: 'not-delivered',
      reason: 'no-local',
      detail: 'its own message (No Local)',
    })
  })

  it('marks a client that the ACL does not allow to read the topic', () => {
    const node = new Inspected()
    const { subscriber } = node.subscribe('limited', 'other')
    node.subscribe('limited', 'a/+', { subscriber: { ...subscriber, mayRead: topic => topic !== 'a/keys' } })
    const denied = (topic: string) => node.explain(topic).local.clients.map(item => item.denied)
    assert.deepEqual(denied('a/keys'), [true])
    assert.deepEqual(denied('a/lamp'), [false])
  })

  it('limits the listed subscribers but counts all of them', () => {
    const node = new Inspected()
    for (let i = 0; i < limits.explainedItemsMax + 30; i++) node.subscribe(`c${i}`, 'a')
    const { local } = node.explain('a')
    assert.equal(local.clients.length, limits.explainedItemsMax)
    assert.equal(local.total, limits.explainedItemsMax + 30)
  })

  it('gives the reason and the known interest version for each recipient node', () => {
    const node = new Inspected()
    const n1 = node.remote('n1', 'a/b')
    n1.setPattern('', 'a/+', 1)
    node.remote('n2', 'c')
    node.remoteIndex.node('n3')
    node.queue('n1', { waiting: 7 })
    const { nodes, nodesLeftOut } = node.explain('a/b')
    assert.deepEqual(
      nodes.list.map(({ nodeId, reasons }) => [nodeId, reasons.map(({ kind }) => kind)]),
      [
        ['n1', ['exact', 'pattern']],
        ['n3', ['unknown']],
      ],
    )
    assert.equal(nodesLeftOut, 1)
    const [first] = nodes.list
    assert.deepEqual([first?.incarnation, first?.sequence, first?.linkUp, first?.waiting], [5, 12, true, 7])
    const exact = first?.reasons.find(
      (reason): reason is RouteReason & { kind: 'exact' } => reason.kind === 'exact',
    )
    assert.ok(exact !== undefined && exact.falsePositiveRate < 1e-6)
  })

  it('lists exactly the nodes that the remote index matches, for random subscriptions', async () => {
    const filter = fc.constantFrom('a', 'a/b', 'a/+', '#', '+/b', 'x')
    const interest = fc.record({
      known: fc.boolean(),
      exact: fc.subarray(['a', 'a/b', 'x']),
      patterns: fc.array(filter),
    })
    await fc.assert(
      fc.property(fc.array(interest, { maxLength: 4 }), nodes => {
        const node = new Inspected()
        nodes.forEach(({ known, exact, patterns }, i) => {
          const remote = node.remote(`n${i}`, ...exact)
          for (const pattern of patterns) remote.setPattern(/[+#]/.test(pattern) ? '' : 'g', pattern, 1)
          remote.setKnown(known)
        })
        for (const topic of ['a', 'a/b', 'x', 'q']) {
          const named = node.explain(topic).nodes.list.map(({ nodeId }) => nodeId)
          assert.deepEqual(named, [...node.remoteIndex.match(topic)].sort())
        }
      }),
    )
  })

  it('predicts the member of a shared subscription without advancing the rotation', () => {
    const node = new Inspected()
    node.subscribe('one', 'a/+', { group: 'g' })
    node.subscribe('two', 'a/+', { group: 'g' })
    node.remote('n1').setPattern('g', 'a/+', 1)
    const choice = () => node.explain('a/b').groups.list[0]
    assert.equal(choice()?.chosenNode, null) // the rotation has no starting point yet
    const local = node.localIndex.matchShared('a/b')[0]
    const remote = node.remoteIndex.matchShared('a/b')?.[0]
    const message = { topic: 'a/b', publisher: '', qos: 1 } as Publication
    node.sharedGroups.choose({ local, remote }, message)
    for (let i = 0; i < 12; i++) {
      const foretold = choice()
      assert.deepEqual(choice(), foretold)
      assert.equal(foretold?.clientHere, local?.peek()?.subscriber.clientId)
      assert.equal(node.sharedGroups.choose({ local, remote }, message), foretold?.chosenNode)
      if (foretold?.chosenNode === 'self')
        assert.equal(local?.next()?.subscriber.clientId, foretold.chosenClient)
      else assert.equal(foretold?.chosenClient, null)
    }
  })

  it('skips a member of a shared subscription that may not read the topic', () => {
    const node = new Inspected()
    node.subscribe('b', 'a/+', { group: 'g' }).subscriber.mayRead = topic => topic === 'a/b'
    node.subscribe('c', 'a/+', { group: 'g' }).subscriber.mayRead = topic => topic === 'a/c'
    const clients = ['a/b', 'a/c'].map(topic => node.explain(topic).groups.list[0]?.clientHere)
    assert.deepEqual(clients, ['b', 'c'])
  })

  it('predicts the member of a shared subscription under the strategies sticky and hash-topic', () => {
    for (const strategy of ['sticky', 'hash-topic'] as const) {
      const node = new Inspected(strategy)
      for (const clientId of ['one', 'two', 'three']) node.subscribe(clientId, 'a/+', { group: 'g' })
      const named = new Set<unknown>()
      for (let i = 0; i < 20; i++) {
        const message = { topic: `a/${i}`, publisher: `p${i}`, qos: 1 } as Publication
        const { chosenClient } = node.explain(message.topic, 1, message.publisher).groups.list[0] ?? {}
        const ticket = node.sharedGroups.tickets.draw(message)
        assert.equal(
          node.localIndex.matchShared(message.topic)[0]?.next(ticket)?.subscriber.clientId,
          chosenClient,
        )
        named.add(chosenClient)
      }
      assert.equal(named.size, 3)
    }
  })

  it('explains the choice under the shared-subscription strategies random, local-first, sticky and hash-topic', () => {
    const because = (strategy: SharedStrategy, publisher = 'p') => {
      const node = new Inspected(strategy)
      node.subscribe('one', 'a', { group: 'g' })
      node.remote('n1').setPattern('g', 'a', 1)
      const choice = node.explain('a', 1, publisher).groups.list[0]
      return { node: choice?.chosenNode, because: choice?.because ?? '' }
    }
    assert.equal(because('random').node, null)
    assert.match(because('random').because, /random for each message/)
    assert.equal(because('local-first').node, 'self')
    assert.match(because('sticky').because, /always the same member for this publisher/)
    assert.match(because('sticky', '').because, /without a client id/)
    assert.match(because('hash-topic').because, /always the same member for this topic/)
    assert.ok(because('sticky').node)
    assert.equal(because('sticky').node, because('sticky').node)
  })

  it('does not invalidate a cached local match when it explains the topic', () => {
    const node = new Inspected()
    node.subscribe('one', 'a')
    node.remote('n1', 'a')
    for (let i = 0; i < 5; i++) node.explain('a')
    node.localIndex.match('a')
    const second = node.localIndex.match('a') // cached from here on
    assert.equal(node.localIndex.match('a'), second)
    node.explain('a')
    assert.equal(node.localIndex.match('a'), second)
  })

  it('lists the conditions that an acknowledgement waits for', () => {
    const node = new Inspected()
    assert.deepEqual(node.explain('a').waitsFor, [])
    node.subscribe('one', 'a')
    node.remote('n1', 'a')
    node.remote('n2', 'a')
    node.queue('n1')
    node.queue('n2', { presence: 'away', isThroughOutbox: true })
    node.isSuspended = true
    const [lease = '', store = '', direct = '', outbox = ''] = node.explain('a').waitsFor
    assert.match(lease, /suspended/)
    assert.match(store, /this node to store it/)
    assert.match(direct, /^n1 to accept it or, after 1000 ms/)
    assert.match(outbox, /spool it to disk for n2 /)
    node.remote('n3').setPattern('g', 'a', 1)
    assert.equal(node.explain('a').waitsFor.at(-1), 'n3 to accept it for $share/g/a')
    assert.deepEqual(node.explain('a', 0).waitsFor, [])
  })

  it('shows the retained message of the topic', () => {
    const node = new Inspected()
    node.retained = [{ topic: 'a', payload: Buffer.from('xyz'), qos: 1 } as unknown as Publication]
    assert.deepEqual(node.explain('a').retained, { bytes: 3, qos: 1, expiresAtMs: null })
    assert.equal(node.explain('b').retained, null)
  })

  it('lists the patterns (such as wildcard filters) of all nodes in pages, with statistics of their exact filters', () => {
    const node = new Inspected()
    node.subscribe('one', 'own/+')
    node.subscribe('one', 'exact')
    node.subscribe('one', 'own/#', { group: 'g' })
    const exact = Array.from({ length: 1000 }, (_, i) => `f/${i}`)
    const n1 = node.remote('n1', ...exact)
    n1.setPattern('', 'x/+', 1)
    n1.setPattern('g', 'x', 4)
    const all = node.routing.routes({ offset: 0, limit: 10 })
    assert.deepEqual(all.patterns, {
      total: 4,
      offset: 0,
      list: [
        { nodeId: 'self', group: null, filter: 'own/+', members: 1 },
        { nodeId: 'self', group: 'g', filter: 'own/#', members: 1 },
        { nodeId: 'n1', group: null, filter: 'x/+', members: 1 },
        { nodeId: 'n1', group: 'g', filter: 'x', members: 4 },
      ],
    })
    const page = node.routing.routes({ offset: 1, limit: 2 })
    assert.deepEqual(page.patterns.list, all.patterns.list.slice(1, 3))
    assert.equal(node.routing.routes({ node: 'n1', offset: 0, limit: 9 }).patterns.total, 2)
    const [self, other] = all.nodes
    assert.deepEqual([self?.exactFilters, self?.patterns, self?.sequence], [1, 2, 9])
    const { table } = other ?? {}
    assert.equal(table?.bits, 15)
    assert.equal(table.load, table.setPositions / 2 ** 15)
    assert.ok(Math.abs((table?.estimatedFilters ?? 0) - 1000) < 30, String(table?.estimatedFilters))
  })

  it('lists and counts the filters of its own queue partitions with the `partitionRoute` of the partition as their group', () => {
    const node = new Inspected()
    const partitionRoute = '#q#0 0 2 0'
    const subscriber = { ...node.subscribe('one', 'exact').subscriber, clientId: 'q', partitionRoute }
    for (const filter of ['a/#', 'a/b', 'both/+']) node.subscribe('q', filter, { subscriber })
    node.subscribe('one', 'both/+')
    const { nodes, patterns } = node.routing.routes({ offset: 0, limit: 10 })
    assert.deepEqual(
      patterns.list.map(({ group, filter }) => [group, filter]),
      [
        [null, 'both/+'],
        [partitionRoute, 'a/#'],
        [partitionRoute, 'a/b'],
        [partitionRoute, 'both/+'],
      ],
    )
    assert.deepEqual([patterns.total, nodes[0]?.patterns, nodes[0]?.exactFilters], [4, 4, 1])
    const last = node.routing.routes({ offset: 3, limit: 10 })
    assert.deepEqual(last.patterns.list, patterns.list.slice(3))
  })

  it('reports a false-positive rate close to the rate measured by lookups', () => {
    const node = new Inspected()
    node.remote('n1', ...Array.from({ length: 4500 }, (_, i) => `held/${i}`))
    const [, other] = node.routing.routes({ offset: 0, limit: 1 }).nodes
    const asked = 20_000
    let wrong = 0
    for (let i = 0; i < asked; i++) wrong += node.remoteIndex.match(`absent/${i}`).length
    const measured = other?.table?.falsePositiveRate ?? 0
    assert.ok(Math.abs(measured - wrong / asked) < 0.3 * measured, `${measured} against ${wrong / asked}`)
  })

  it('lists the nodes that subscribe to a filter, and marks only a match in a Bloom filter as uncertain', () => {
    const node = new Inspected()
    node.subscribe('one', 'a')
    const n1 = node.remote('n1', 'a')
    n1.setPattern('', 'a/+', 1)
    n1.setPattern('g', 'a', 3)
    const held = (filter: string) =>
      node.routing.holders(filter).map(({ nodeId, members, certain }) => [nodeId, members, certain])
    assert.deepEqual(held('a'), [
      ['self', 1, true],
      ['n1', 1, false],
    ])
    assert.deepEqual(held('a/+'), [['n1', 1, true]])
    assert.deepEqual(held('$share/g/a'), [['n1', 3, true]])
    assert.deepEqual(held('a/#'), [])
  })

  it('rejects invalid topics and filters', () => {
    const { routing } = new Inspected()
    assert.equal(routing.topicFault('a/+'), 'misuses a wildcard')
    assert.equal(routing.topicFault('a/'.repeat(9)), 'has too many levels')
    assert.equal(routing.filterFault('$share/g/a/#'), undefined)
    assert.equal(routing.filterFault('$share/+/a'), 'has no valid shared subscription group name')
    assert.equal(routing.filterFault('$share/g'), 'is empty')
  })
})
