import assert from 'node:assert/strict'
import { SEGMENT_BITS } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { QoS } from '../../core/qos.ts'
import { CountingAcceptance } from '../../core/counting-acceptance.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { InterestWorld } from '../gossip/interest-harness.ts'
import { CountedAcceptance, ForwardingNode, publication } from '../routing/support/forwarding-node.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'

const PEERS = ['b', 'c', 'd']
const PAYLOADS = ['0', '1', '2', '3', '4', '5']

/** Node `a` publishes to the group `g`, whose members are on `peers`. */
class Cluster {
  readonly clock = new VirtualClock()
  readonly remote = new HashedRemoteIndex('test')
  readonly delivered: string[] = []
  readonly #network = new FaultFreeMesh(this.clock)
  readonly #nodes: ForwardingNode[]

  constructor(peers = PEERS) {
    this.#nodes = ['a', ...peers].map(
      (nodeId, i) =>
        new ForwardingNode({
          network: this.#network,
          clock: this.clock,
          nodeId,
          incarnation: i + 1,
          ...(nodeId === 'a' && { remote: this.remote }),
        }),
    )
  }

  node(nodeId: string): ForwardingNode {
    return this.#nodes.find(({ address }) => address.nodeId === nodeId) ?? assert.fail()
  }

  async link(offline?: string): Promise<void> {
    const live = this.#nodes.filter(({ address }) => address.nodeId !== offline)
    for (const node of live) node.know(...live.filter(other => other !== node))
    await this.clock.advance(100)
  }

  /** A member without space drops its messages. */
  subscribe(nodeId: string, hasRoom = true, isConnected = true): void {
    this.node(nodeId).index.add({
      group: 'g',
      filter: 't',
      qos: 2,
      noLocal: false,
      retainAsPublished: false,
      subscriptionIdentifiers: [],
      subscriber: {
        clientId: `member-${nodeId}`,
        isConnected,
        canTakeShared: hasRoom && isConnected,
        hasRoomFor: () => hasRoom,
        deliver: ({ payload }) => {
          if (hasRoom) this.delivered.push(Buffer.from(payload).toString())
        },
      },
    })
  }

  /** Writes a complete repair to the sender's index. */
  learn(nodeId: string, members: number): void {
    const interest = this.remote.node(nodeId)
    interest.begin(SEGMENT_BITS)
    interest.clearPatterns()
    interest.setPattern('g', 't', members)
    interest.setKnown(true)
  }

  discard(nodeId: string): void {
    this.remote.node(nodeId).setKnown(false)
    this.remote.node(nodeId).clearPatterns()
  }

  async publish(qos: QoS, waitMs = 2000): Promise<void> {
    const acceptance = qos === 0 ? undefined : new CountedAcceptance()
    for (const payload of PAYLOADS) this.node('a').router.publish(publication(payload, qos), acceptance)
    await this.clock.advance(waitMs)
  }

  /** Makes each refusal arrive after the earlier ones have expired, as on slow links. */
  expireRefusals(): void {
    const now = this.clock.now.bind(this.clock)
    const { router, forwarder } = this.node('a')
    let skewMs = 0
    this.clock.now = () => now() + skewMs
    forwarder.onUndelivered((...undelivered) => {
      skewMs += limits.sharedRefusalMs + 1
      router.redispatch(...undelivered)
    })
  }

  assertDeliveredOnce(): void {
    assert.deepEqual(this.delivered.toSorted(), PAYLOADS)
  }
}

describe('A shared subscription on nodes whose interest was discarded', () => {
  let cluster: Cluster

  beforeEach(async () => {
    cluster = new Cluster()
    await cluster.link()
    for (const nodeId of PEERS) cluster.learn(nodeId, nodeId === 'd' ? 0 : 1)
    for (const nodeId of PEERS) cluster.discard(nodeId)
  })

  for (const qos of [1, 2] as const) {
    for (const holders of [PEERS, ['b', 'c'], ['b'], ['c'], ['d']])
      it(`gets each QoS ${qos} message once if its members are now on ${holders.join(', ')}`, async () => {
        for (const nodeId of holders) cluster.subscribe(nodeId)
        await cluster.publish(qos)
        cluster.assertDeliveredOnce()
      })

    it(`gets each QoS ${qos} message when its only member's node, not known to have one, returns`, async () => {
      cluster.subscribe('d')
      await cluster.link('d')
      await cluster.publish(qos)
      await cluster.link()
      await cluster.clock.advance(2000)
      cluster.assertDeliveredOnce()
    })

    it(`gets each QoS ${qos} message through a new member on a node that has just refused`, async () => {
      cluster.learn('d', 0)
      await cluster.publish(qos, 200) // the group has no members, so every attempt is refused
      cluster.subscribe('b')
      cluster.learn('b', 1)
      await cluster.publish(qos)
      cluster.assertDeliveredOnce()
    })

    it(`gets each QoS ${qos} message on a third node if earlier refusals have expired`, async () => {
      cluster.subscribe('d')
      cluster.expireRefusals()
      cluster.node('a').router.publish(publication('0', qos), new CountedAcceptance())
      await cluster.clock.advance(2000)
      assert.deepEqual(cluster.delivered, ['0'])
    })
  }

  it('gets each QoS 2 message once while repairs are incomplete', async () => {
    for (const nodeId of PEERS) cluster.subscribe(nodeId)
    for (const nodeId of PEERS) cluster.discard(nodeId)
    await cluster.publish(2)
    cluster.assertDeliveredOnce()
  })

  for (const qos of [0, 1, 2] as const)
    it(`gets each QoS ${qos} message through a known member instead of the former ones`, async () => {
      cluster.subscribe('d')
      cluster.learn('d', 1)
      await cluster.publish(qos)
      cluster.assertDeliveredOnce()
    })

  it('uses an offline member that has space again, although its node keeps refusing for lack of a connected one', async () => {
    for (const nodeId of ['b', 'c']) cluster.subscribe(nodeId, false, false)
    await cluster.publish(1, 50)
    cluster.subscribe('c', true, false)
    for (let i = 0; i < 20; i++) await cluster.publish(1, 50)
    cluster.delivered.length = 0
    await cluster.publish(1)
    cluster.assertDeliveredOnce()
  })

  it('has exactly the announced members once the interest is known again', () => {
    cluster.learn('b', 3)
    cluster.learn('c', 0)
    const [group] = cluster.remote.matchShared('t') ?? []
    assert.deepEqual([group?.members, group?.offline], [new Map([['b', 3]]), undefined])
  })

  it('is forgotten with its nodes', () => {
    cluster.remote.clear('b')
    cluster.remote.clear('c')
    assert.deepEqual(cluster.remote.matchShared('t'), [])
  })

  it('stays routed from the moment a new incarnation replaces a member until its interest is known', async () => {
    const world = new InterestWorld()
    const sender = world.join('a', 1)
    const first = world.join('b', 2)
    first.share('g', 't', 1)
    await world.advance(2000)
    await first.die()
    world.join('b', 3)
    assert.deepEqual([sender.index.unknownNodes, sender.index.matchShared('t')?.length], [['b'], 1])
    await world.advance(2000)
    assert.deepEqual([sender.index.unknownNodes, sender.index.matchShared('t')], [[], []])
  })
})

describe('A shared subscription whose only available member is new, on a node with unknown interest', () => {
  /** The sender knew a member only on `former`. The available member is on `d`. */
  async function start(former: string): Promise<Cluster> {
    const cluster = new Cluster()
    await cluster.link()
    for (const nodeId of PEERS) cluster.learn(nodeId, nodeId === former ? 1 : 0)
    for (const nodeId of PEERS) cluster.discard(nodeId)
    cluster.subscribe('d')
    return cluster
  }

  for (const qos of [1, 2] as const)
    for (const former of ['b', 'c']) {
      it(`gets each QoS ${qos} message while the last known member's node ${former} is offline`, async () => {
        const cluster = await start(former)
        await cluster.link(former)
        await cluster.publish(qos)
        cluster.assertDeliveredOnce()
      })

      it(`gets each orphaned QoS ${qos} message while the last known member's node ${former} is offline`, async () => {
        const cluster = await start(former)
        await cluster.link(former)
        const { router } = cluster.node('a')
        for (const payload of PAYLOADS)
          router.reassignShared(
            publication(payload, qos),
            { group: 'g', filter: 't' },
            new CountingAcceptance(),
          )
        await cluster.clock.advance(2000)
        assert.deepEqual(cluster.delivered, PAYLOADS)
      })

      for (const full of ['b', 'c'])
        it(`gets each QoS ${qos} message if a member was known on ${former} and one on ${full} is full`, async () => {
          const cluster = await start(former)
          cluster.subscribe(full, false)
          await cluster.publish(qos)
          cluster.assertDeliveredOnce()
        })
    }

  it("gets each QoS 1 message that the last known member's node failed to accept", async () => {
    const cluster = await start('b')
    await cluster.node('b').kill()
    await cluster.publish(1, 0)
    await cluster.link('b')
    await cluster.clock.advance(2000)
    cluster.assertDeliveredOnce()
  })
})

describe('A shared subscription whose known members are full, while other nodes have unknown interest', () => {
  async function start(full: string[], unknown: string[]): Promise<Cluster> {
    const cluster = new Cluster([...full, ...unknown])
    await cluster.link()
    for (const nodeId of full) cluster.subscribe(nodeId, false)
    for (const nodeId of full) cluster.learn(nodeId, 1)
    for (const nodeId of unknown) cluster.discard(nodeId)
    return cluster
  }

  for (const qos of [1, 2] as const) {
    for (const holders of [['c'], ['d'], ['c', 'd']])
      it(`gets each QoS ${qos} message once through a member on ${holders.join(', ')}`, async () => {
        const cluster = await start(['b'], ['c', 'd'])
        for (const nodeId of holders) cluster.subscribe(nodeId)
        await cluster.publish(qos)
        cluster.assertDeliveredOnce()
      })

    for (const count of [1, PAYLOADS.length])
      it(`gets a QoS ${qos} burst of ${count} although several known nodes refuse first`, async () => {
        const cluster = await start(['b', 'c', 'd', 'e'], ['f', 'g'])
        cluster.subscribe('g')
        const payloads = PAYLOADS.slice(0, count)
        for (const payload of payloads)
          cluster.node('a').router.publish(publication(payload, qos), new CountedAcceptance())
        await cluster.clock.advance(2000)
        assert.deepEqual(cluster.delivered.toSorted(), payloads)
      })

    it(`gets each QoS ${qos} message whose first refusal arrives after those of other messages`, async () => {
      const cluster = await start(['b', 'c'], ['d'])
      cluster.subscribe('d')
      const { router, forwarder } = cluster.node('a')
      let late: Parameters<typeof router.redispatch> | undefined
      forwarder.onUndelivered((...undelivered) => {
        if (late === undefined) late = undelivered
        else router.redispatch(...undelivered)
      })
      await cluster.publish(qos, limits.sharedRefusalMs / 2)
      router.redispatch(...(late ?? assert.fail()))
      await cluster.clock.advance(2000)
      cluster.assertDeliveredOnce()
    })

    it(`gets each QoS ${qos} message if the known node's refusal expires during the search`, async () => {
      const cluster = await start(['b'], ['c', 'd'])
      cluster.subscribe('d')
      cluster.expireRefusals()
      await cluster.publish(qos)
      cluster.assertDeliveredOnce()
    })

    it(`gets each QoS ${qos} message if the known member's node withdraws the group during the search`, async () => {
      const cluster = await start(['b'], ['c', 'd'])
      cluster.subscribe('d')
      const published = cluster.publish(qos)
      cluster.learn('b', 0)
      await published
      cluster.assertDeliveredOnce()
    })

    for (const isSlow of [false, true])
      it(`stops asking for a QoS ${qos} member if none has space${isSlow ? ' and refusals expire' : ''}`, async () => {
        const cluster = await start(['b'], ['c', 'd'])
        cluster.subscribe('c', false)
        if (isSlow) cluster.expireRefusals()
        const { router, shared } = cluster.node('a')
        router.publish(publication('0', qos), new CountedAcceptance())
        await cluster.clock.advance(2000)
        assert.ok(shared.stats.redispatched <= 10, `${shared.stats.redispatched} redispatches`)
        assert.equal(shared.stats.nobody, 0)
      })
  }
})
