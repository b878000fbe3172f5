import assert from 'node:assert/strict'
import { CountingAcceptance } from '../../core/counting-acceptance.ts'
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { LocalSubscription, RemoteGroup, SharedGroup } from '../../core/ports/routing.ts'
import type { QoS } from '../../core/qos.ts'
import { FIRST_WILL_NUMBER } from '../../core/publication.ts'
import { eligibility } from '../../core/shared-members.ts'
import { frameKind } from '../../routing/wire/forward-frames.ts'
import { everyGroup } from '../../routing/index/every-group.ts'
import { SharedGroups } from '../../routing/index/shared-groups.ts'
import { SharedTickets, type SharedStrategy } from '../../routing/index/shared-tickets.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

/** `offline` gives the member counts of nodes that have no connected member. */
function remoteGroup(members: Record<NodeId, number>, offline: Record<NodeId, number> = {}): RemoteGroup {
  const all = { ...members, ...Object.fromEntries(Object.keys(offline).map(nodeId => [nodeId, 1])) }
  return {
    group: 'g',
    filter: 't',
    members: new Map(Object.entries(all)),
    offline: new Map(Object.entries(offline)),
  }
}

function localGroup(size: number): SharedGroup {
  const member = { qos: 1 } as LocalSubscription
  return {
    group: 'g',
    filter: 't',
    size,
    connected: size,
    next: () => member,
    peek: () => member,
    isStalled: false,
    ownerOf: () => undefined,
    hasSpaceFor: () => true,
    readyMembers: () => [],
  }
}

describe('SharedGroups', () => {
  const gone = new Set<NodeId>()
  const clock = new VirtualClock()
  const shared = (strategy: SharedStrategy, nodeId = 'b'): SharedGroups => {
    const random = new SeededRandom(1)
    const isLive = (peer: NodeId): boolean => !gone.has(peer)
    const tickets = new SharedTickets(strategy, random)
    return new SharedGroups(nodeId, {
      tickets,
      random,
      clock,
      isLive,
      isResponsive: isLive,
      isLinked: isLive,
    })
  }
  beforeEach(() => gone.clear())

  const counts = (groups: SharedGroups, times: number): Record<string, number> => {
    const group = { local: localGroup(1), remote: remoteGroup({ c: 1, a: 2 }) }
    const found: Record<string, number> = {}
    for (let i = 0; i < times; i++) {
      const chosen = groups.choose(group, publication('x', 1)) ?? 'nobody'
      found[chosen] = (found[chosen] ?? 0) + 1
    }
    return found
  }

  it('prefers the outbox for an unreachable node to an offline member that would drop the message', () => {
    const member = { qos: 1 } as LocalSubscription
    const full: SharedGroup = {
      ...localGroup(1),
      connected: 0,
      isStalled: true,
      peek: (_ticket, among = eligibility.any) => (among >= eligibility.suitable ? member : undefined),
    }
    const remote = remoteGroup({}, { c: 1 })
    gone.add('c')
    const groups = shared('round-robin')
    assert.equal(groups.choose({ local: full, remote }, publication('x', 1)), 'c')
    const busy = { ...full, connected: 1, isStalled: false }
    assert.equal(groups.choose({ local: busy, remote }, publication('x', 1)), 'b')
  })

  it('offers a message to every node before it offers it again to one that has refused, however slow they are', async () => {
    const group = { local: undefined, remote: remoteGroup({ a: 1, c: 1, d: 1, e: 1 }) }
    const groups = shared('sticky')
    const message = { ...publication('x', 1), id: { incarnation: 1, number: 1 } }
    const asked = [groups.choose(group, message)!]
    while (asked.length < 4) {
      await clock.advance(2 * limits.sharedRefusalMs)
      asked.push(groups.chooseAfterRefusal(group, message, asked.at(-1)!, groups.among)!)
    }
    assert.deepEqual(asked.toSorted(), ['a', 'c', 'd', 'e'])
  })

  it('returns to a node whose refusal has lapsed, rather than drop the message', async () => {
    const group = { local: undefined, remote: remoteGroup({ a: 1, c: 1 }) }
    const groups = shared('round-robin')
    const message = { ...publication('x', 1), id: { incarnation: 1, number: 1 } }
    assert.equal(groups.chooseAfterRefusal(group, message, 'a', eligibility.any), 'c')
    await clock.advance(limits.sharedRefusalMs)
    assert.equal(groups.chooseAfterRefusal(group, message, 'c', eligibility.any), 'a')
  })

  it('weights nodes by member count: exactly with round-robin, approximately with random', () => {
    assert.deepEqual(counts(shared('round-robin'), 400), { a: 200, b: 100, c: 100 })
    const { a = 0, b = 0, c = 0 } = counts(shared('random'), 4000)
    assert.ok(Math.abs(a - 2000) < 200 && Math.abs(b - 1000) < 200 && Math.abs(c - 1000) < 200)
  })

  it('chooses this node under local-first while it has a ready member', () => {
    assert.deepEqual(counts(shared('local-first'), 10), { b: 10 })
    const away = { local: undefined, remote: remoteGroup({ a: 1 }) }
    assert.equal(shared('local-first').choose(away, publication('x', 1)), 'a')
  })

  it('chooses the same node, whichever node the message is published on, under sticky and hash-topic', () => {
    const onA = { local: localGroup(1), remote: remoteGroup({ b: 1, c: 1 }) }
    const onB = { local: localGroup(1), remote: remoteGroup({ c: 1, a: 1 }) }
    for (const strategy of ['sticky', 'hash-topic'] as const) {
      const found = new Set<NodeId | undefined>()
      for (let i = 0; i < 50; i++) {
        const message = { ...publication('x', 1), publisher: `p${i}`, topic: `t${i}` }
        const chosen = shared(strategy, 'a').choose(onA, message)
        assert.equal(shared(strategy, 'b').choose(onB, message), chosen)
        found.add(chosen)
      }
      assert.equal(found.size, 3)
    }
  })

  it('chooses the same node for a will on different ingress nodes, even under random', () => {
    for (let i = 0; i < 10; i++) {
      const will = { ...publication('x', 1), id: { incarnation: 1, number: FIRST_WILL_NUMBER + i } }
      const onA = shared('random', 'a').choose({ local: localGroup(1), remote: remoteGroup({ b: 1 }) }, will)
      const onB = shared('random', 'b').choose({ local: localGroup(1), remote: remoteGroup({ a: 1 }) }, will)
      assert.equal(onA, onB)
    }
  })

  it('skips nodes without connected members unless none has any, and then weights by offline members', () => {
    const some = { local: undefined, remote: remoteGroup({ c: 1 }, { a: 9 }) }
    const none = { local: undefined, remote: remoteGroup({}, { a: 3, c: 1 }) }
    const groups = shared('round-robin')
    const found: Record<string, number> = {}
    for (let i = 0; i < 400; i++) {
      for (const qos of [0, 1, 2] as const) assert.equal(groups.choose(some, publication('x', qos)), 'c')
      const chosen = groups.choose(none, publication('x', 1)) ?? 'nobody'
      found[chosen] = (found[chosen] ?? 0) + 1
    }
    assert.deepEqual(found, { a: 300, c: 100 })
  })

  it('moves few publishers to another node under sticky when one more member connects', () => {
    const by = (members: number): (NodeId | undefined)[] =>
      Array.from({ length: 1000 }, (_, i) => {
        const group = { local: undefined, remote: remoteGroup({ a: members, c: 10 }) }
        return shared('sticky').choose(group, { ...publication('x', 1), publisher: `p${i}` })
      })
    const before = by(10)
    const moved = by(11).filter((nodeId, i) => nodeId !== before[i]).length
    assert.ok(moved > 0 && moved < 60, String(moved))
  })

  it('skips offline nodes unless no other node has a member', () => {
    gone.add('a')
    const group = { local: undefined, remote: remoteGroup({ a: 5, c: 1 }) }
    assert.equal(shared('round-robin').choose(group, publication('x', 1)), 'c')
    gone.add('c')
    assert.ok(['a', 'c'].includes(shared('round-robin').choose(group, publication('x', 1)) ?? ''))
  })
})

describe('a shared subscription across nodes', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let nodes: ForwardingNode[]
  let a: ForwardingNode
  let b: ForwardingNode
  let c: ForwardingNode
  /** Payloads received by the members, per node. */
  let got: Map<string, string[]>

  /** Per-node overrides of the default member state: connected, ready and with queue space. */
  const states = new Map<NodeId, { canTakeShared?: boolean; isConnected?: boolean; hasRoom?: boolean }>()
  const member = (node: ForwardingNode): LocalSubscription => ({
    filter: 't',
    qos: 2,
    noLocal: false,
    retainAsPublished: false,
    group: 'g',
    subscriptionIdentifiers: [],
    subscriber: {
      clientId: `m-${node.address.nodeId}`,
      get isConnected() {
        return states.get(node.address.nodeId)?.isConnected ?? true
      },
      get canTakeShared() {
        return this.isConnected && (states.get(node.address.nodeId)?.canTakeShared ?? true)
      },
      hasRoomFor: () => states.get(node.address.nodeId)?.hasRoom ?? true,
      deliver: ({ payload }) => {
        got.get(node.address.nodeId)?.push(Buffer.from(payload).toString())
        if (node.isJournaling) node.writer.put('delivery', Uint8Array.of(1))
      },
    },
  })
  const publish = (node: ForwardingNode, from: number, to: number, qos: QoS): CountedAcceptance => {
    const acceptance = new CountedAcceptance()
    for (let i = from; i <= to; i++)
      node.router.publish(publication(`${i}`, qos), qos === 0 ? undefined : acceptance)
    return acceptance
  }
  const all = (): number[] =>
    [...got.values()]
      .flat()
      .map(Number)
      .sort((x, y) => x - y)
  const numbers = (from: number, to: number): number[] =>
    Array.from({ length: to - from + 1 }, (_, i) => from + i)

  beforeEach(async () => {
    states.clear()
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    nodes = ['a', 'b', 'c'].map(
      (nodeId, i) => new ForwardingNode({ network, clock, nodeId, incarnation: i + 1 }),
    )
    ;[a, b, c] = nodes as [ForwardingNode, ForwardingNode, ForwardingNode]
    got = new Map(nodes.map(({ address }) => [address.nodeId, []]))
    for (const node of nodes) {
      node.know(...nodes.filter(other => other !== node))
      node.index.add(member(node))
      node.sharedElsewhere = [
        remoteGroup(
          Object.fromEntries(nodes.filter(other => other !== node).map(other => [other.address.nodeId, 1])),
        ),
      ]
    }
    await clock.advance(200)
  })

  for (const qos of [0, 1, 2] as const) {
    it(`receives each QoS ${qos} message exactly once cluster-wide when two nodes publish`, async () => {
      const first = publish(a, 1, 30, qos)
      const second = publish(b, 31, 60, qos)
      await clock.advance(50)
      assert.deepEqual(all(), numbers(1, 60))
      for (const received of got.values()) assert.equal(received.length, 20)
      assert.equal(first.outstanding + second.outstanding, 0)
    })
  }

  /** Changes the state of a node's member without notifying the other nodes. */
  const setState = (node: ForwardingNode, state: Parameters<typeof states.set>[1]): void => {
    states.set(node.address.nodeId, state)
    for (const { subscriber } of [...node.index.groupsFor('t')].flatMap(group => group.peek() ?? []))
      node.index.connectionChanged('g', 't', subscriber)
  }

  for (const qos of [1, 2] as const) {
    it(`delivers each QoS ${qos} message once to a connected member, despite stale member counts on the publishing node`, async () => {
      setState(b, { isConnected: false })
      const acceptance = publish(a, 1, 30, qos)
      await clock.advance(50)
      assert.deepEqual([all(), got.get('b')], [numbers(1, 30), []])
      assert.equal(acceptance.outstanding, 0)
    })

    it(`gives QoS ${qos} messages to a ready member, or else to a slow one with space, rather than to a full one`, async () => {
      setState(a, { canTakeShared: false })
      setState(b, { canTakeShared: false, hasRoom: false })
      publish(a, 1, 30, qos)
      await clock.advance(50)
      assert.deepEqual(
        got
          .get('c')
          ?.map(Number)
          .sort((x, y) => x - y),
        numbers(1, 30),
      )
      setState(c, { isConnected: false })
      publish(a, 31, 60, qos)
      await clock.advance(50)
      assert.deepEqual(
        got
          .get('a')
          ?.map(Number)
          .sort((x, y) => x - y),
        numbers(31, 60),
      )
    })

    it(`stores QoS ${qos} messages in any session with space while no member is connected`, async () => {
      for (const node of nodes) setState(node, { isConnected: false, hasRoom: node !== b })
      const acceptance = publish(a, 1, 30, qos)
      await clock.advance(50)
      assert.deepEqual([all(), got.get('b')], [numbers(1, 30), []])
      assert.ok((got.get('a')?.length ?? 0) > 0 && (got.get('c')?.length ?? 0) > 0)
      assert.equal(acceptance.outstanding, 0)
    })
  }

  it('skips a node for limits.sharedRefusalMs after that node refuses a message, and then uses it again', async () => {
    setState(b, { canTakeShared: false })
    publish(a, 1, 30, 1)
    await clock.advance(50)
    const { refused } = b.forwarder.receiver.stats
    publish(a, 31, 60, 1)
    await clock.advance(limits.sharedRefusalMs)
    assert.equal(b.forwarder.receiver.stats.refused, refused)
    setState(b, {})
    publish(a, 61, 90, 1)
    await clock.advance(50)
    assert.equal(got.get('b')?.length, 10)
  })

  it('is dispatched without being compared with each other group of its topic', async () => {
    const groupCount = 500
    let readCount = 0
    for (const node of [a, b])
      for (const number of numbers(1, groupCount)) node.index.add({ ...member(node), group: `g${number}` })
    a.sharedElsewhere = numbers(1, groupCount).map(number => ({
      ...remoteGroup({ b: 1 }),
      get group() {
        readCount++
        return `g${number}`
      },
    }))
    publish(a, 1, 1, 1)
    await clock.advance(50)
    assert.equal(all().length, groupCount + 1)
    assert.ok(readCount < 10 * groupCount, `${readCount} reads`)
  })

  describe('whose members may not read every topic', () => {
    /** Lets each node's member read only the topics that are listed for it. */
    function allow(topics: Record<NodeId, readonly string[]>): void {
      for (const node of nodes) {
        const { subscriber } = member(node)
        subscriber.mayRead = topic => topics[node.address.nodeId]?.includes(topic) === true
        node.index.add({ ...member(node), subscriber, group: 'h', filter: 'u/+' })
        node.sharedElsewhere = node.sharedElsewhere.map(group => ({ ...group, group: 'h', filter: 'u/+' }))
      }
    }

    function publishTo(topic: string, number: number, qos: QoS = 1): void {
      const acceptance = qos === 0 ? undefined : new CountedAcceptance()
      a.router.publish({ ...publication(`${number}`, qos), topic }, acceptance)
    }

    for (const qos of [0, 1, 2] as const) {
      it(`receives a QoS ${qos} message right after one that no member may read`, async () => {
        allow({ b: ['u/open'], c: ['u/open'] })
        publishTo('u/secret', 1)
        await clock.advance(50)
        publishTo('u/open', 2, qos)
        await clock.advance(50)
        assert.deepEqual(all(), [2])
      })
    }

    it('receives each message on the only node that may read it', async () => {
      allow({ b: ['u/0'], c: ['u/1'] })
      for (const number of numbers(1, 40)) {
        publishTo(`u/${(number >> 1) % 2}`, number)
        await clock.advance(5)
      }
      await clock.advance(50)
      assert.deepEqual(all(), numbers(1, 40))
    })

    it('stops offering a message that every node has refused', async () => {
      allow({})
      publishTo('u/secret', 1)
      await clock.advance(50)
      assert.equal(a.shared.stats.nobody, 1)
      assert.ok(a.shared.stats.forwarded <= 2 * Object.keys(eligibility).length)
    })
  })

  it('does not wait for a node whose link is down while others have members', async () => {
    a.transport.disconnect('b')
    for (const qos of [0, 1, 2] as const) publish(a, 1, 30, qos)
    assert.equal(a.forwarder.peers.queues().find(({ nodeId }) => nodeId === 'b')?.waiting, 0)
    await clock.advance(5)
    assert.equal(all().length, 90)
  })

  it('redispatches the unaccepted QoS 1 messages of an unreachable node, but keeps sent QoS 2 messages for it', async () => {
    b.isJournaling = b.isHeld = true
    const one = publish(a, 1, 9, 1)
    const two = publish(a, 11, 19, 2)
    await clock.advance(10)
    const toB = new Set(got.get('b')?.map(Number))
    assert.equal(toB.size, 6)
    await b.kill()
    got.set('b', [])
    await clock.advance(1100)
    const waiting = [...toB].filter(number => number > 10)
    assert.deepEqual(
      all(),
      [...numbers(1, 9), ...numbers(11, 19)].filter(number => !waiting.includes(number)),
    )
    assert.deepEqual([one.outstanding, two.outstanding, a.kept], [0, 0, waiting.length])
  })

  describe('with a backlog', () => {
    /** Returns the planned node, or the other decision, for each of three messages that wait on node a. */
    async function plan(): Promise<string[]> {
      setState(a, { canTakeShared: false })
      const waiting = numbers(1, 3).map(i => publication(`${i}`, 1))
      const decisions = a.router.moves.plan(member(a).subscriber, { group: 'g', filter: 't' }, waiting)
      await clock.advance(1100)
      return (await decisions).map(each => (typeof each === 'string' ? each : each.nodeId))
    }

    it('moves no more messages than the idle members can be sent', async () => {
      assert.deepEqual(await plan(), ['b', 'c', 'wait'])
    })

    it('skips messages that the idle members may not read', async () => {
      for (const node of [b, c]) node.index.groupsFor('t')[0]!.peek()!.subscriber.mayRead = () => false
      assert.deepEqual(await plan(), ['stay', 'stay', 'stay'])
    })

    it('moves messages to the other nodes while one does not respond', async () => {
      b.forwarder.stop()
      assert.deepEqual(await plan(), ['c', 'wait', 'wait'])
    })

    it('rejects truncated demand frames', () => {
      for (const kind of [frameKind.askDemand, frameKind.demand])
        assert.equal(a.forwarder.demand.take('b', Uint8Array.of(kind, 0)), false)
    })
  })

  describe('[MQTT-4.8.2-5] at QoS 2', () => {
    for (const isRestarted of [false, true]) {
      const whom = isRestarted ? 'its restarted node' : 'its node'
      it(`receives no duplicate when a publisher retransmits to ${whom}`, async () => {
        for (const node of nodes) node.isJournaling = true
        const acceptance = new CountedAcceptance()
        acceptance.sendAfter = 1 // as for a journaled publisher session, so the router persists its choices of node
        const sent = numbers(1, 9).map(i => publication(`${i}`, 2))
        for (const message of sent) a.router.publish(message, acceptance)
        await clock.advance(50)
        assert.deepEqual(all(), numbers(1, 9))
        let again = a
        if (isRestarted) {
          await a.kill()
          again = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 9, disk: a.disk })
          await again.local.restore()
          again.index.add(member(again))
          again.sharedElsewhere = a.sharedElsewhere
          again.know(b, c)
          for (const node of [b, c]) node.know(again, ...[b, c].filter(other => other !== node))
          await clock.advance(200)
        }
        // Reverse the order, so that round-robin would pick other members.
        for (const message of sent.toReversed()) again.router.repeat(message, acceptance, false)
        await clock.advance(50)
        assert.deepEqual([all(), acceptance.outstanding], [numbers(1, 9), 0])
      })
    }

    it('receives no duplicate if a message redispatched from an outbox is retransmitted after the sending node restarts', async () => {
      const empty = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
      const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
      sender.sharedElsewhere = [remoteGroup({ d: 1 })]
      sender.know(empty)
      const acceptance = new CountedAcceptance()
      acceptance.sendAfter = 1 // as for a journaled publisher session, so the router persists its choice of node
      const message = publication('1', 2)
      sender.router.publish(message, acceptance)
      await clock.advance(1100)
      assert.equal(sender.kept, 1)
      sender.sharedElsewhere = [remoteGroup({ c: 1 })]
      sender.know(empty, c)
      for (const node of [empty, c]) node.know(sender)
      await clock.advance(2000)
      assert.deepEqual([got.get('c'), sender.kept], [['1'], 0])
      got.set('d', [])
      empty.index.add(member(empty))
      const again = await restarted(sender, empty)
      await again.local.restore()
      c.know(again)
      await clock.advance(200)
      acceptance.sendAfter = 1 // journal sequences start again after a restart
      again.router.repeat(message, acceptance, false)
      await clock.advance(50)
      assert.deepEqual([got.get('c'), got.get('d'), acceptance.outstanding], [['1'], [], 0])
    })

    it('receives no duplicate if a node restarts between its refusal of a message and the ACCEPT', async () => {
      const { transport } = b
      const send = transport.send.bind(transport)
      transport.send = (nodeId, channel, frame) =>
        frame[0] === frameKind.accept || send(nodeId, channel, frame)
      setState(b, { canTakeShared: false })
      publish(a, 1, 6, 2)
      await clock.advance(50)
      await b.kill()
      states.clear()
      const again = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 99, disk: b.disk })
      again.index.add(member(again))
      again.know(a, c)
      a.know(again, c)
      await clock.advance(3000)
      assert.deepEqual([all(), a.forwarder.areQueuesEmpty], [numbers(1, 6), true])
    })

    it('receives a moved message only after the choice of node is committed', async () => {
      a.isHeld = true
      a.router.reassignShared(publication('1', 2), { group: 'g', filter: 't' }, new CountingAcceptance(), 'b')
      await clock.advance(50)
      assert.deepEqual(all(), [])
      a.commit()
      await clock.advance(50)
      assert.deepEqual(got.get('b'), ['1'])
    })

    it('gives a retransmitted message to another member when the node chosen first has left permanently', async () => {
      const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
      sender.know(b)
      sender.sharedElsewhere = [remoteGroup({ b: 1 })]
      const acceptance = new CountedAcceptance()
      acceptance.sendAfter = Infinity // the publisher's QoS 2 receipt is still uncommitted when the sender crashes
      const message = publication('1', 2)
      sender.router.publish(message, acceptance)
      await clock.advance(50)
      assert.deepEqual(all(), [])
      await sender.kill()
      const again = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 21, disk: sender.disk })
      await again.local.restore()
      again.know(c)
      c.know(again)
      again.sharedElsewhere = [remoteGroup({ c: 1 })]
      await clock.advance(200)
      again.router.repeat(message, new CountedAcceptance(), false)
      await clock.advance(50)
      assert.deepEqual([got.get('b'), got.get('c')], [[], ['1']])
    })

    /** Lets `b` deliver three messages and crash before an ACCEPT frame reaches the sender, publishes a fourth, and restarts `b`. */
    const returned = async (sender: ForwardingNode): Promise<ForwardingNode> => {
      const { transport } = b
      const send = transport.send.bind(transport)
      transport.send = (nodeId, channel, frame) =>
        frame[0] === frameKind.accept || send(nodeId, channel, frame)
      const acceptance = publish(sender, 1, 3, 2)
      await clock.advance(50)
      assert.deepEqual([got.get('b'), acceptance.outstanding], [['1', '2', '3'], 3])
      await b.kill()
      sender.know(c)
      publish(sender, 4, 4, 2)
      const again = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 99, disk: b.disk })
      await again.local.restore()
      return again
    }

    for (const state of [{}, { isConnected: false }] as const) {
      const how = 'isConnected' in state ? 'offline' : 'connected'
      it(`receives no duplicate after a member's node crashes and restarts, with the client ${how}`, async () => {
        const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
        b.isJournaling = true
        for (const node of [b, c]) node.know(sender)
        sender.know(b, c)
        sender.sharedElsewhere = [remoteGroup({ b: 1 })]
        await clock.advance(200)
        const again = await returned(sender)
        states.set('b', state)
        again.index.add(member(again))
        sender.sharedElsewhere = [remoteGroup({ b: 1, c: 1 })]
        again.know(sender, c)
        sender.know(again, c)
        await clock.advance(2000)
        assert.deepEqual(all(), numbers(1, 4))
        assert.equal(sender.kept, 0)
      })
    }
  })

  it('waits for the commit of a delivery to a migrating member when a duplicate of the message arrives', () => {
    const node = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    got.set('d', [])
    node.isJournaling = node.isHeld = true
    node.local.memberLeaves(member(node))
    const message = { ...publication('1', 1), id: { incarnation: a.address.incarnation, number: 1 } }
    const sequences = [a, b].map(({ address }) => node.local.deliverToGroup(message, everyGroup, address))
    const { appended, committed } = node.writer
    assert.ok(appended > committed)
    assert.deepEqual([got.get('d'), sequences], [['1'], [appended, appended]])
  })

  it('does not deliver a QoS 2 forward to a migrating member again after a restart', async () => {
    const message = { ...publication('1', 2), id: { incarnation: a.address.incarnation, number: 1 } }
    const node = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    got.set('d', [])
    node.isJournaling = true
    node.local.memberLeaves(member(node))
    node.local.deliverToGroup(message, everyGroup, a.address)
    await clock.advance(50)
    await node.kill()
    const again = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 99, disk: node.disk })
    await again.local.restore()
    again.local.memberLeaves(member(again))
    again.local.deliverToGroup(message, everyGroup, a.address)
    assert.deepEqual(got.get('d'), ['1'])
  })

  it('is not served by a node that receives the message only for its ordinary subscribers', async () => {
    a.interested = ['b']
    a.sharedElsewhere = []
    publish(a, 1, 5, 1)
    await clock.advance(50)
    assert.deepEqual(b.received, ['1', '2', '3', '4', '5'])
    assert.deepEqual(got.get('b'), [])
    assert.equal(got.get('a')?.length, 5)
    assert.deepEqual(c.received, [])
  })

  it('redispatches a message that a node without members refuses', async () => {
    const fresh = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    a.know(b, c, fresh)
    fresh.know(a)
    a.sharedElsewhere = [remoteGroup({ d: 1, c: 1 })]
    await clock.advance(200)
    const acceptance = publish(a, 1, 30, 2)
    await clock.advance(50)
    assert.deepEqual(all(), numbers(1, 30))
    assert.equal(fresh.forwarder.receiver.stats.refused, 10)
    assert.equal(a.shared.stats.redispatched, 10)
    assert.equal(acceptance.outstanding, 0)
  })

  it('finds a node with a connected member although 78 other nodes refuse', async () => {
    const refusing = numbers(1, 78).map(
      i => new ForwardingNode({ network, clock, nodeId: `refusing-${i}`, incarnation: 100 + i }),
    )
    a.know(b, c, ...refusing)
    for (const node of refusing) node.know(a)
    const announced = Object.fromEntries(refusing.map(({ address }) => [address.nodeId, 1]))
    a.sharedElsewhere = [remoteGroup({ ...announced, c: 1 })]
    setState(a, { isConnected: false, hasRoom: false })
    await clock.advance(200)
    for (let number = 1; number <= 40; number++) {
      publish(a, number, number, 1)
      await clock.advance(1000)
    }
    assert.deepEqual(got.get('c')?.map(Number), numbers(1, 40))
  })

  it('drops and counts a message that every node refuses, instead of retrying forever', async () => {
    const empty = ['d', 'e'].map(
      (nodeId, i) => new ForwardingNode({ network, clock, nodeId, incarnation: 10 + i }),
    )
    const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
    sender.know(...empty)
    for (const node of empty) node.know(sender)
    sender.sharedElsewhere = [remoteGroup({ d: 1, e: 1 })]
    await clock.advance(200)
    const acceptance = publish(sender, 1, 1, 1)
    await clock.advance(100)
    assert.equal(acceptance.outstanding, 0)
    assert.equal(sender.shared.stats.nobody, 1)
  })

  it('loses no message when a node without members refuses it and the refusal is lost with the link', async () => {
    const empty = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    a.know(b, c, empty)
    empty.know(a)
    a.sharedElsewhere = [remoteGroup({ d: 1 })]
    await clock.advance(200)
    const acceptance = publish(a, 1, 2, 1) // one message goes to a, the other to d
    await clock.advance(1)
    assert.equal(empty.forwarder.receiver.stats.refused, 1)
    a.transport.disconnect('d') // the link is lost before the REFUSE frame reaches a
    await clock.advance(500)
    assert.deepEqual(all(), [1, 2])
    assert.equal(acceptance.outstanding, 0)
  })

  /** Kills the sender and restarts it from its disk. The new incarnation knows `c`, which does not know it yet. */
  const restarted = async (sender: ForwardingNode, empty: ForwardingNode): Promise<ForwardingNode> => {
    await sender.kill()
    const { disk } = sender
    const again = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 21, disk })
    await again.forwarder.peers.restore()
    again.sharedElsewhere = [remoteGroup({ d: 1, c: 1 })]
    again.know(empty, c)
    empty.know(again)
    return again
  }

  it('redispatches the whole outbox for a node that was retired while the sending node was down', async () => {
    const retired = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
    const count = limits.outboxWindowMessagesMax + 10
    sender.sharedElsewhere = [remoteGroup({ d: 1 })]
    sender.know(retired)
    sender.know()
    publish(sender, 1, count, 2)
    await clock.advance(100)
    assert.equal(sender.kept, count)
    const again = await restarted(sender, retired)
    again.know(c)
    c.know(again)
    again.forwarder.peers.forget('d')
    await clock.advance(100)
    assert.equal(again.kept, count, 'the outbox waits until the routing index is complete')
    again.forwarder.peers.startRouting()
    for (let ms = 0; ms < 1000 && again.kept > 0; ms++) await clock.advance(1)
    assert.deepEqual(all(), numbers(1, count))
    assert.deepEqual([again.kept, again.forwarder.stats.abandoned], [0, 0])
  })

  it('redispatches a message whose sending node crashed before learning that the chosen node had refused it', async () => {
    const empty = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
    sender.sharedElsewhere = [remoteGroup({ d: 1 })]
    sender.know(empty)
    const acceptance = publish(sender, 1, 3, 1)
    await clock.advance(1100)
    assert.deepEqual([acceptance.outstanding, sender.kept], [0, 3])
    empty.know(sender)
    while (empty.forwarder.receiver.stats.refused < 3) await clock.advance(1)
    const again = await restarted(sender, empty)
    c.know(a, b, again)
    await clock.advance(500)
    assert.deepEqual([all(), again.kept], [[1, 2, 3], 0])
  })

  for (const how of ['crashed before another node accepted the message', 'kept running'] as const) {
    it(`receives every refused outbox message when the sending node ${how}`, async () => {
      const empty = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
      const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
      sender.sharedElsewhere = [remoteGroup({ d: 1 })]
      sender.know(empty)
      publish(sender, 1, 3, 1)
      await clock.advance(1100)
      sender.sharedElsewhere = [remoteGroup({ d: 1, c: 1 })]
      sender.know(empty, c) // c does not list the sender as a member yet, so it accepts nothing
      empty.know(sender)
      while (sender.shared.stats.redispatched < 3) await clock.advance(1)
      await clock.advance(20)
      assert.equal(sender.kept, 3)
      let last = sender
      if (how === 'kept running') {
        await clock.advance(1100)
        assert.equal(sender.kept, 3)
      } else {
        last = await restarted(sender, empty)
      }
      c.know(a, b, last)
      await clock.advance(500)
      assert.deepEqual([all(), last.kept], [[1, 2, 3], 0])
    })
  }

  it('empties the outbox for a node that is forgotten while a message it refused is being redispatched', async () => {
    const empty = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    const sender = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
    sender.sharedElsewhere = [remoteGroup({ d: 1 })]
    sender.know(empty)
    publish(sender, 1, 3, 1)
    await clock.advance(1100)
    sender.sharedElsewhere = [remoteGroup({ c: 1 })]
    sender.know(empty, c) // c does not list the sender as a member yet, so it accepts nothing
    empty.know(sender)
    while (sender.shared.stats.redispatched < 3) await clock.advance(1)
    await clock.advance(20)
    sender.know(c)
    assert.equal(sender.forwarder.peers.forget('d'), true)
    await clock.advance(20)
    assert.equal(sender.kept, 3, 'the records stay until another node has the messages')
    c.know(a, b, sender)
    await clock.advance(500)
    assert.deepEqual(all(), [1, 2, 3])
    const left = sender.forwarder.peers.queues().map(({ nodeId, outboxMessages }) => [nodeId, outboxMessages])
    assert.deepEqual(left.sort(), [
      ['c', 0],
      ['d', 0],
    ])
  })

  it('redispatches the unaccepted messages of a node that went offline, except QoS 2 messages already sent', async () => {
    b.isJournaling = b.isHeld = c.isJournaling = c.isHeld = true
    a.sharedElsewhere = [remoteGroup({ b: 1 })]
    const one = publish(a, 1, 10, 1)
    const two = publish(a, 11, 20, 2)
    await clock.advance(10)
    a.transport.disconnect('b')
    const unsent = publish(a, 21, 30, 2)
    const toB = new Set(got.get('b')?.map(Number))
    assert.equal(toB.size, 10)
    await b.kill()
    got.set('b', [])
    a.know(c)
    await clock.advance(100)
    assert.equal(one.outstanding + two.outstanding + unsent.outstanding, 0)
    const lostAtTwo = [...toB].filter(number => number > 10)
    assert.deepEqual(
      all(),
      numbers(1, 30).filter(number => !lostAtTwo.includes(number)),
    )
    assert.equal(a.kept, lostAtTwo.length, 'they wait for the node')
  })

  it('keeps messages in the outbox for an offline node if no other node can take them', async () => {
    const lone = new ForwardingNode({ network, clock, nodeId: 'f', incarnation: 20 })
    lone.know(b)
    b.know(a, c, lone)
    lone.sharedElsewhere = [remoteGroup({ b: 1 })]
    await clock.advance(200)
    b.isJournaling = b.isHeld = true
    const acceptance = publish(lone, 1, 3, 1)
    await clock.advance(10)
    await b.kill()
    lone.know()
    publish(lone, 4, 5, 1)
    await clock.advance(50)
    assert.equal(acceptance.outstanding, 0)
    assert.equal(lone.kept, 5)
  })

  it('is served by a node whose subscriptions are not yet known when no other node has a known member', async () => {
    const fresh = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
    fresh.know(b, c)
    for (const node of [b, c]) node.know(fresh)
    fresh.unknownElsewhere.push('b')
    await clock.advance(200)
    const acceptance = publish(fresh, 1, 3, 1)
    await clock.advance(50)
    assert.deepEqual(got.get('b'), ['1', '2', '3'])
    assert.deepEqual(got.get('c'), [])
    assert.equal(acceptance.outstanding, 0)
  })

  describe('while the subscriptions of a node are not yet known', () => {
    let fresh: ForwardingNode
    beforeEach(async () => {
      fresh = new ForwardingNode({ network, clock, nodeId: 'd', incarnation: 9 })
      fresh.know(b, c)
      for (const node of [b, c]) node.know(fresh)
      fresh.unknownElsewhere.push('b')
      await clock.advance(200)
    })

    it('is not served by that node if the group has known members elsewhere, unlike a group without known members', async () => {
      const { subscriber, ...subscription } = member(b)
      const deliver: typeof subscriber.deliver = ({ payload }) =>
        got.get('h')?.push(Buffer.from(payload).toString())
      got.set('h', [])
      b.index.add({ ...subscription, group: 'h', subscriber: { ...subscriber, deliver } })
      fresh.sharedElsewhere = [remoteGroup({ c: 1 })]
      const acceptance = publish(fresh, 1, 3, 2)
      await clock.advance(50)
      assert.deepEqual(Object.fromEntries(got), { a: [], b: [], c: ['1', '2', '3'], h: ['1', '2', '3'] })
      assert.equal(acceptance.outstanding, 0)
    })

    it('is served by that node when the known nodes no longer have members', async () => {
      const empty = new ForwardingNode({ network, clock, nodeId: 'e', incarnation: 10 })
      fresh.know(b, empty)
      empty.know(fresh)
      fresh.sharedElsewhere = [remoteGroup({ e: 1 })]
      await clock.advance(200)
      const acceptance = publish(fresh, 1, 3, 2)
      await clock.advance(50)
      assert.deepEqual(got.get('b'), ['1', '2', '3'])
      // Later messages reach b too, although e is still listed as having a member.
      const later = publish(fresh, 4, 5, 2)
      await clock.advance(50)
      assert.deepEqual(got.get('b'), ['1', '2', '3', '4', '5'])
      assert.equal(acceptance.outstanding + later.outstanding, 0)
    })

    it('stores messages for the offline members on that node when no member is connected', async () => {
      fresh.sharedElsewhere = [remoteGroup({ b: 1 })]
      setState(b, { isConnected: false })
      const acceptance = publish(fresh, 1, 3, 2)
      fresh.sharedElsewhere = [] // as if b had restarted and not yet announced its interest
      await clock.advance(50)
      assert.deepEqual([got.get('b'), acceptance.outstanding], [['1', '2', '3'], 0])
    })

    it('asks that node for connected members before storing a message for an offline member', async () => {
      fresh.sharedElsewhere = []
      got.set('d', [])
      fresh.index.add(member(fresh))
      setState(fresh, { isConnected: false })
      const acceptance = publish(fresh, 1, 3, 1)
      await clock.advance(50)
      assert.deepEqual([got.get('b'), got.get('d')], [['1', '2', '3'], []])
      setState(b, { isConnected: false })
      const later = publish(fresh, 4, 5, 1)
      await clock.advance(50)
      assert.deepEqual(
        [got.get('b'), got.get('d')],
        [
          ['1', '2', '3'],
          ['4', '5'],
        ],
      )
      assert.equal(acceptance.outstanding + later.outstanding, 0)
    })

    it('spools a message reassigned from an ended session if that node becomes unreachable before accepting it', async () => {
      b.isJournaling = b.isHeld = true
      const acceptance = new CountedAcceptance()
      fresh.router.reassignShared(publication('1', 1), { group: 'g', filter: 't' }, acceptance)
      await clock.advance(10)
      await b.kill()
      await clock.advance(1100)
      assert.deepEqual([acceptance.outstanding, fresh.kept], [0, 1])
    })

    it('keeps unaccepted messages in the outbox for that node when it goes offline', async () => {
      b.isJournaling = b.isHeld = true
      const acceptance = publish(fresh, 1, 3, 1)
      await clock.advance(10)
      await b.kill()
      fresh.know(c)
      await clock.advance(50)
      assert.deepEqual([acceptance.outstanding, fresh.kept], [0, 3])
    })
  })

  it('receives a message once on each node when the publishing node cannot determine the matching groups', async () => {
    a.interested = ['b', 'c']
    Object.assign(a, { sharedElsewhere: undefined })
    publish(a, 1, 1, 1)
    await clock.advance(50)
    assert.deepEqual([...got.values()], [['1'], ['1'], ['1']])
  })
})
