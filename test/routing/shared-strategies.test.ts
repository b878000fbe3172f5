import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { RemoteGroup } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import type { SharedStrategy } from '../../routing/index/shared-tickets.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

const MEMBERS_PER_NODE = 3

/** Nodes a and b have three members of `$share/g/t/+` each, and c has none. All nodes know this. */
class Group {
  readonly clock = new VirtualClock()
  /** The member that received each payload. */
  readonly receivers = new Map<string, string>()
  /** Members without queue space. */
  readonly full = new Set<string>()
  /** Stalled members. */
  readonly away = new Set<string>()
  readonly nodes: readonly ForwardingNode[]
  #count = 0

  constructor(strategy: SharedStrategy, joinOrder: readonly number[] = [0, 1, 2]) {
    const network = new FaultFreeMesh(this.clock)
    this.nodes = ['a', 'b', 'c'].map(
      (nodeId, i) => new ForwardingNode({ network, clock: this.clock, nodeId, incarnation: i + 1, strategy }),
    )
    for (const node of this.nodes) {
      const { nodeId } = node.address
      const others = this.nodes.filter(other => other !== node)
      node.know(...others)
      const members = new Map(
        ['a', 'b'].filter(name => name !== nodeId).map(name => [name, MEMBERS_PER_NODE]),
      )
      node.sharedElsewhere = [{ group: 'g', filter: 't/+', members } satisfies RemoteGroup]
      if (nodeId !== 'c') for (const i of joinOrder) this.join(node, `${nodeId}${i}`)
    }
  }

  join(node: ForwardingNode, clientId: string, isConnected = true): void {
    const { away, full, receivers } = this
    node.index.add({
      filter: 't/+',
      qos: 2,
      noLocal: false,
      retainAsPublished: false,
      group: 'g',
      subscriptionIdentifiers: [],
      subscriber: {
        clientId,
        isConnected,
        hasRoomFor: () => !full.has(clientId),
        get canTakeShared() {
          return !away.has(clientId)
        },
        get isStalled() {
          return away.has(clientId)
        },
        deliver: ({ payload }) => void receivers.set(Buffer.from(payload).toString(), clientId),
      },
    })
  }

  /** Publishes a message and returns the member that receives it. */
  async publish(ingress: number, of: Partial<Publication>, qos: QoS = 1): Promise<string | undefined> {
    const payload = `${this.#count++}`
    const message = { ...publication(payload, qos), topic: 't/1', ...of }
    this.nodes[ingress]?.router.publish(message, qos === 0 ? undefined : new CountedAcceptance())
    await this.clock.advance(10)
    return this.receivers.get(payload)
  }

  /** Returns how often each member was chosen for `count` publications, which enter at a, b and c in turn. */
  async counts(count: number, of: (i: number) => Partial<Publication>): Promise<Map<string, number>> {
    const counts = new Map<string, number>()
    for (let i = 0; i < count; i++) {
      const receiver = (await this.publish(i % 3, of(i))) ?? 'nobody'
      counts.set(receiver, (counts.get(receiver) ?? 0) + 1)
    }
    return counts
  }
}

async function started(strategy: SharedStrategy, joinOrder?: readonly number[]): Promise<Group> {
  const group = new Group(strategy, joinOrder)
  await group.clock.advance(200)
  return group
}

describe('member selection in a shared subscription', () => {
  const kinds = [
    { strategy: 'sticky', of: 'publisher', by: (i: number) => ({ publisher: `p${i}`, topic: `t/${i % 7}` }) },
    { strategy: 'hash-topic', of: 'topic', by: (i: number) => ({ topic: `t/${i}`, publisher: `p${i % 7}` }) },
  ] as const

  for (const { strategy, of, by } of kinds) {
    it(`${strategy} picks one member per ${of}, regardless of the publishing node and the QoS`, async () => {
      const group = await started(strategy)
      for (let key = 0; key < 20; key++) {
        const receivers = new Set<string | undefined>()
        for (const ingress of [0, 1, 2]) {
          // Vary the field that the strategy ignores.
          const rest = strategy === 'sticky' ? { topic: `t/${ingress}` } : { publisher: `p${ingress}` }
          for (const qos of [0, 1, 2] as const)
            receivers.add(await group.publish(ingress, { ...by(key), ...rest }, qos))
        }
        assert.equal(receivers.size, 1)
        assert.ok(!receivers.has(undefined))
      }
    })

    it(`${strategy} uses every member, given enough distinct keys`, async () => {
      const counts = await (await started(strategy)).counts(600, by)
      assert.equal(counts.size, 2 * MEMBERS_PER_NODE)
      for (const count of counts.values()) assert.ok(count > 60 && count < 140, [...counts.values()].join())
    })

    it(`${strategy} gives offline members no part of the hash range`, async () => {
      const group = await started(strategy)
      const before = await group.counts(60, by)
      for (let i = 0; i < 10; i++) group.join(group.nodes[0]!, `a0-old-${i}`, false)
      assert.deepEqual(await group.counts(60, by), before)
    })

    for (const state of ['away', 'full'] as const) {
      it(`${strategy} moves only the keys of members that are ${state === 'away' ? 'stalled' : state}`, async () => {
        const group = await started(strategy)
        const owners: string[] = []
        for (let key = 0; key < 30; key++) owners.push((await group.publish(2, by(key)))!)
        for (const member of ['a0', 'a1', 'a2', 'b0']) group[state].add(member)
        for (const [key, owner] of owners.entries()) {
          const receiver = await group.publish(key % 3, by(key))
          if (group[state].has(owner)) assert.match(receiver ?? '', /b[12]/)
          else assert.equal(receiver, owner)
        }
      })
    }

    it(`${strategy} does not depend on the order in which members joined`, async () => {
      const [one, other] = [await started(strategy), await started(strategy, [2, 0, 1])]
      for (let key = 0; key < 20; key++)
        assert.equal(await one.publish(key % 3, by(key)), await other.publish((key + 1) % 3, by(key)))
    })
  }

  it('falls back to a member on the same node, then on another node, while the chosen member is unavailable', async () => {
    const group = await started('hash-topic')
    const chosen = (await group.publish(2, { topic: 't/x' })) ?? ''
    group.away.add(chosen)
    const stand = (await group.publish(2, { topic: 't/x' })) ?? ''
    assert.notEqual(stand, chosen)
    assert.equal(stand[0], chosen[0])
    assert.equal(await group.publish(0, { topic: 't/x' }), stand)
    group.away.clear()
    assert.equal(await group.publish(1, { topic: 't/x' }), chosen)
    for (let i = 0; i < MEMBERS_PER_NODE; i++) group.away.add(`${chosen[0]}${i}`)
    const elsewhere = (await group.publish(1, { topic: 't/x' })) ?? ''
    assert.notEqual(elsewhere[0], chosen[0], 'a member of another node can take it')
    for (const name of ['a', 'b']) for (let i = 0; i < MEMBERS_PER_NODE; i++) group.away.add(`${name}${i}`)
    const stalled = {
      members: new Map([['a', MEMBERS_PER_NODE + 1]]),
      offline: new Map([['a', MEMBERS_PER_NODE]]),
    }
    group.nodes[1]!.sharedElsewhere = [{ group: 'g', filter: 't/+', ...stalled }]
    await group.clock.advance(limits.sharedRefusalMs)
    assert.equal(await group.publish(1, { topic: 't/x' }), chosen, 'it waits there')
  })

  it('picks the usual sticky member after a node without members has refused the publication', async () => {
    const group = await started('sticky')
    const [a, b, c] = group.nodes as [ForwardingNode, ForwardingNode, ForwardingNode]
    const onA = [{ group: 'g', filter: 't/+', members: new Map([['a', MEMBERS_PER_NODE]]) }]
    const onB = [{ group: 'g', filter: 't/+', members: new Map([['b', MEMBERS_PER_NODE]]) }]
    const of = { publisher: 'p', topic: 't/x' }
    c.sharedElsewhere = onA
    const direct = await group.publish(2, of)
    a.sharedElsewhere = []
    assert.equal(await group.publish(0, of), direct)
    for (const members of b.index.groupsFor('t/x')) {
      for (let next = members.peek(); next !== undefined; next = members.peek())
        b.index.remove('t/+', 'g', next.subscriber)
    }
    c.sharedElsewhere = onB // c still believes that b has members
    const message = { ...publication('back', 1), ...of }
    c.router.publish(message, new CountedAcceptance())
    await group.clock.advance(1)
    c.sharedElsewhere = onA
    await group.clock.advance(100)
    assert.equal(group.receivers.get('back'), direct)
    assert.equal(c.shared.stats.redispatched, 1)
  })

  it('uses every member under random, and distributes almost exactly evenly under round-robin', async () => {
    const drawn = await (await started('random')).counts(600, () => ({}))
    assert.equal(drawn.size, 2 * MEMBERS_PER_NODE)
    const next = [...drawn.values()]
    assert.ok(Math.max(...next) - Math.min(...next) > 1, 'as if in turn')
    const inTurn = await (await started('round-robin')).counts(600, () => ({}))
    for (const count of inTurn.values()) assert.ok(Math.abs(count - 100) <= 3, String(count))
  })

  it('is reported by sharedUnevenness as even under round-robin, and as uneven for a single sticky publisher', async () => {
    const unevenness = async (strategy: SharedStrategy): Promise<number> => {
      const group = await started(strategy)
      for (let i = 0; i < 300; i++) await group.publish(i % 3, { topic: `t/${i}` })
      return Math.max(...group.nodes.map(({ index }) => index.sharedUnevenness()))
    }
    const inTurn = await unevenness('round-robin')
    assert.ok(inTurn >= 1 && inTurn < 1.1, String(inTurn))
    assert.equal(await unevenness('sticky'), MEMBERS_PER_NODE)
    const byTopic = await unevenness('hash-topic')
    assert.ok(byTopic > 1 && byTopic < 1.6, String(byTopic))
  })
})
