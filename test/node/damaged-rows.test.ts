import assert from 'node:assert/strict'
import type { NumberMetric } from '../../core/ports/operator/node-status.ts'
import { payloadOf } from '../../sim/clients/history.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { CrashDisk } from '../../sim/world/crash-disk.ts'
import type { WorldOptions } from '../../sim/world/environment.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { ClusterWorld } from './support/cluster-world.ts'
import { damagedRow } from '../../sim/chaos/machine-faults/damaged-row.ts'

const COUNT = 12
/** One pass of the background verification, and the report in the member record. */
const SCRUB_MS = 16_000
const FAILOVER_MS = 15_000
const MESSAGES = /^session\/device\/~*2\//
const QUEUE = {
  name: 'jobs',
  filters: ['t'],
  maxBytes: 1_000_000,
  inflightMax: 10,
  ackTimeoutMs: 30_000,
  attemptsMax: 3,
}

const faults = {
  'a flipped value': (entries, key, value) => entries.set(key, value.with(1, value[1]! ^ 64)),
  'a flipped key': (entries, key, value) => entries.set(key.replace(/\/./, '/_'), value).delete(key),
  'a missing row': (entries, key) => entries.delete(key),
} satisfies Record<string, (entries: CrashDisk['entries'], key: string, value: Uint8Array) => unknown>

/** Damages one of the rows that match. Returns a function that tells whether the row is intact again. */
function damage(
  { entries }: CrashDisk,
  pattern: RegExp,
  index = 0,
  fault: keyof typeof faults = 'a flipped value',
): () => boolean {
  const key =
    [...entries.keys()].filter(other => pattern.test(other)).sort()[index] ??
    assert.fail(`no row matches ${pattern}`)
  const value = entries.get(key)!
  faults[fault](entries, key, value)
  return () => Buffer.compare(entries.get(key) ?? Buffer.of(), value) === 0
}

describe('Damaged rows', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let owner: SimNode
  let device: SimClient
  let publisher: SimClient

  /** Queues messages for the offline clients `device` and `other` on the first node. */
  async function start(replicationFactor: number, options: Partial<WorldOptions> = {}): Promise<void> {
    world = await ClusterWorld.start(replicationFactor, options)
    owner = world.node('node-0')
    device = await world.subscribe('device', 'node-0', 't')
    device.disconnect()
    ;(await world.subscribe('other', 'node-0', 't')).disconnect()
    publisher = await world.connect('publisher', 'node-0')
    await publish('t', COUNT)
  }

  async function publish(topic: string, count: number, retain = false): Promise<void> {
    for (let i = 0; i < count; i++) {
      assert.ok(publisher.publish(topic, 1, { retain }))
      await world.clock.advance(20)
    }
    await world.clock.advance(200)
    assert.equal(publisher.outstanding, 0)
  }

  const hosts = (): SimNode[] =>
    world.nodes.filter(({ replicaDisks }) => replicaDisks.of('node-0') !== undefined)
  const replica = (index = 0): CrashDisk => hosts()[index]!.replicaDisks.of('node-0')!
  const logged = (text: string): string[] => world.trace.lines.filter(line => line.includes(text))
  const statusOf = ({ nodeId }: SimNode): string | undefined =>
    world.nodes
      .at(-1)
      ?.broker?.clusterStatus()
      .members.find(member => member.nodeId === nodeId)?.damage
  const payloads = (topic: string): string[] =>
    world.history.publishes
      .filter(sent => sent.topic === topic)
      .map(({ sequence }) => payloadOf('publisher', sequence))

  function assertReceived(clientId: string, lost: number[] = [], topic = 't'): void {
    assert.deepEqual(
      world.receivedBy(clientId),
      payloads(topic).filter((_, index) => !lost.includes(index)),
    )
  }

  /** Resumes both sessions. Only the `lost` messages of `device` may be missing, and each must have been reported once. */
  async function assertDelivered(nodeId: string, lost: number[] = []): Promise<void> {
    await world.connect('device', nodeId)
    await world.connect('other', nodeId)
    await world.clock.advance(3000)
    assertReceived('device', lost)
    assertReceived('other')
    assert.equal(logged('storage.record-lost').length, lost.length)
  }

  async function restart(node: SimNode, ms = FAILOVER_MS): Promise<void> {
    node.crash('killed by the test')
    await world.clock.advance(ms)
  }

  async function loseOwner(): Promise<void> {
    owner.shouldRestart = false
    owner.loseMachine()
    await world.clock.advance(FAILOVER_MS)
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  describe('with a good copy', () => {
    for (const fault of ['a flipped value', 'a flipped key'] as const)
      it(`repairs ${fault} in the background, on the owner and on the replica at once`, async () => {
        await start(2)
        const rows = [
          damage(owner.disk, MESSAGES, 5, fault),
          damage(replica(), MESSAGES, 8, fault),
          damage(owner.disk, /other\/0/, 0, fault),
          damage(replica(), /other\/1/, 0, fault),
        ]
        await world.clock.advance(SCRUB_MS)
        assert.deepEqual(
          rows.map(isIntact => isIntact()),
          [true, true, true, true],
        )
        for (const node of [owner, ...hosts()]) assert.match(statusOf(node) ?? '', /: 2 repaired/)
        await loseOwner()
        assert.equal(logged('continuing with the preloaded sessions').length, 1)
        await assertDelivered('node-1')
      })

    for (const [fault, at] of [
      ['a flipped value', 'node-0'],
      ['a flipped value', 'node-2'],
      ['a missing row', 'node-0'],
    ] as const)
      it(`repairs ${fault} that ${at === 'node-0' ? 'a delivery' : 'a migration'} meets`, async () => {
        await start(2)
        damage(owner.disk, MESSAGES, 5, fault)
        await assertDelivered(at)
      })

    it('repairs every kind of row that the simulator’s damaged-row fault hits', async () => {
      await start(2)
      await publish('r', 1, true)
      const random = world.random('damage')
      for (let round = 0; round < 4; round++) {
        damagedRow.begin({
          world,
          node: owner,
          random,
          durationMs: 0,
          mayLoseData: () => true,
          expectFailover: () => undefined,
        })
        await world.clock.advance(100)
        assert.ok(owner.disk.hasRot || replica().hasRot)
        await world.clock.advance(SCRUB_MS)
        assert.ok(!owner.disk.hasRot && !replica().hasRot)
      }
      assert.ok(logged('damaged in the store').length > 0 && logged('damaged in the replica').length > 0)
      await assertDelivered('node-1')
    })

    it('waits for a replica host that is restarting', async () => {
      await start(2)
      const isIntact = damage(owner.disk, MESSAGES, 5)
      hosts()[0]!.crash('killed by the test')
      device.connect()
      await world.clock.advance(500)
      assert.equal(isIntact(), false)
      await world.clock.advance(10_000)
      assertReceived('device')
    })

    it('does not copy a damaged row over the replica in a full resync', async () => {
      await start(2)
      const good = replica()
      // Without its state row, the replica is incomplete, so all rows are compared.
      hosts()[0]!.crash('killed by the test')
      good.entries.delete('copy')
      damage(owner.disk, MESSAGES, 5)
      await world.clock.advance(SCRUB_MS)
      await loseOwner()
      await assertDelivered('node-1')
    })

    for (const [kind, pattern] of [
      ['session record', /device\/0/],
      ['epoch', /^coordination\/epoch/],
    ] as const)
      it(`recovers by failover if a starting node finds a damaged ${kind}`, async () => {
        await start(2)
        damage(owner.disk, pattern)
        await restart(owner)
        assert.ok(owner.isReady)
        assert.equal(logged('failover.requested').length, 1)
        await assertDelivered('node-0')
      })

    for (const nodes of [2, 3])
      it(`sets a good replica aside that was unreachable when one of ${nodes} running nodes gave up a record`, async () => {
        await start(2, { nodes })
        const host = hosts()[0]!
        const rows = [...replica().entries].filter(([key]) => MESSAGES.test(key))
        host.shouldRestart = false
        host.crash('killed by the test')
        damage(owner.disk, MESSAGES, 5)
        device.connect()
        await world.clock.advance(60_000)
        assertReceived('device', [5])
        host.boot()
        await world.clock.advance(FAILOVER_MS)
        const copies = [...host.replicaDisks.setAside.values()]
        assert.deepEqual(
          copies.map(copy => [...copy].filter(([key]) => MESSAGES.test(key))),
          [rows],
        )
      })

    it('sets a good replica aside that was unreachable when the node started without the damaged record', async () => {
      await start(2)
      const host = hosts()[0]!
      damage(owner.disk, MESSAGES, 5)
      host.shouldRestart = false
      host.crash('killed by the test')
      await restart(owner, 40_000)
      host.boot()
      await world.clock.advance(FAILOVER_MS)
      assert.match(logged('replica.set-aside').join(), /"node-0"/)
      await assertDelivered('node-0', [5])
    })

    for (const index of [0, 1])
      it(`promotes the other replica if replica ${index + 1} of two is damaged`, async () => {
        await start(3)
        damage(replica(index), MESSAGES, 5)
        await loseOwner()
        assert.equal(logged('failover.started').length, 1)
        await assertDelivered('node-1')
      })

    for (const [when, fault] of [
      ['running', 'a flipped value'],
      ['running', 'a flipped key'],
      ['starting', 'a flipped value'],
    ] as const)
      it(`fetches a retained message with ${fault} again from other members, on a ${when} node`, async () => {
        await start(1)
        for (const topic of ['r/a', 'r/b', 'r/c', 'r/d']) await publish(topic, 1, true)
        // A node that starts from its checkpoint has no payloads in memory.
        await restart(owner, 6000)
        const isIntact = damage(owner.disk, /^retained\/r/, 1, fault)
        damage(owner.disk, /^retained-index\//)
        if (when === 'starting') owner.crash('killed by the test')
        await world.clock.advance(2 * SCRUB_MS)
        assert.ok(isIntact())
        await world.subscribe('reader', 'node-0', 'r/b')
        assertReceived('reader', [], 'r/b')
        assert.match(statusOf(owner) ?? '', /discarded$/)
      })
  })

  describe('without a good copy', () => {
    for (const fault of ['a flipped value', 'a missing row'] as const)
      it(`loses and names only the message with ${fault} on a single node`, async () => {
        await start(1, { nodes: 1 })
        damage(owner.disk, MESSAGES, 5, fault)
        await assertDelivered('node-0', [5])
        await world.clock.advance(5000)
        assert.equal(statusOf(owner), '1 damaged record on disk: 1 lost (message 5 of client "device")')
        const lost = owner.broker
          ?.metrics()
          .find(
            ({ name, labels }) => name === 'storage_damaged_records_total' && labels?.['outcome'] === 'lost',
          )
        assert.equal((lost as NumberMetric).read(), 1)
      })

    it('migrates the rest of a session whose message is damaged in both copies', async () => {
      await start(2)
      for (const disk of [owner.disk, replica()]) damage(disk, MESSAGES, 5)
      await assertDelivered('node-2', [5])
    })

    it('promotes a damaged replica, and its host reports the loss', async () => {
      await start(2)
      const host = hosts()[0]!
      damage(replica(), MESSAGES, 5)
      await loseOwner()
      await assertDelivered('node-2', [5])
      assert.match(statusOf(host) ?? '', /1 lost \(message 5 of client "device"\)/)
    })

    it('writes a session record and subscriptions again from memory', async () => {
      await start(1, { nodes: 1 })
      for (const pattern of [/device\/0/, /device\/1/]) damage(owner.disk, pattern)
      await world.clock.advance(SCRUB_MS)
      await restart(owner)
      await publish('t', 1)
      await assertDelivered('node-0')
    })

    it('starts without a damaged message, and despite damaged bookkeeping', async () => {
      await start(1, { nodes: 1 })
      for (const pattern of [
        MESSAGES,
        /^seen/,
        /^retained-alive/,
        /^retained-coverage/,
        /^coordination\/epoch/,
      ])
        damage(owner.disk, pattern)
      await restart(owner)
      await assertDelivered('node-0', [0])
    })

    it('starts without the session whose record is damaged, and counts all its rows', async () => {
      await start(1, { nodes: 1 })
      damage(owner.disk, /device\/0/)
      await restart(owner)
      await world.connect('device', 'node-0')
      assert.equal(world.history.connections.at(-1)?.sessionPresent, false)
      await world.connect('other', 'node-0')
      assertReceived('other')
      assert.match(
        statusOf(owner) ?? '',
        new RegExp(`${COUNT + 2} lost \\(the session record of client "device"`),
      )
    })
  })

  for (const [replicationFactor, lost] of [
    [2, []],
    [1, [5, COUNT - 1]],
  ] as [number, number[]][]) {
    const outcome = replicationFactor > 1 ? 'repairs' : 'skips'

    it(`${outcome} damaged and missing messages of a durable queue for a stream reader`, async () => {
      await start(replicationFactor, { queues: [QUEUE] })
      const rows = /^session\/[^/]*jobs[^/]*\/~*2\//
      const { disk } = world.nodes.find(node => [...node.disk.entries.keys()].some(key => rows.test(key)))!
      damage(disk, rows, COUNT - 1)
      damage(disk, rows, 5, 'a missing row')
      await world.subscribe('reader', 'node-1', '$stream/jobs')
      await world.clock.advance(2000)
      assertReceived('reader', lost)
      assert.equal(logged('storage.record-lost').length, lost.length)
      await world.subscribe('worker', 'node-1', '$queue/jobs')
      await world.clock.advance(2000)
      assert.ok(world.receivedBy('worker').length >= COUNT - lost.length)
    })
  }

  it('skips damaged and missing messages of an outbox', async () => {
    await start(1)
    const peer = world.node('node-2')
    ;(await world.subscribe('remote', 'node-2', 'u')).disconnect()
    peer.shouldRestart = false
    await restart(peer)
    await publish('u', COUNT)
    // Only a restarted node reads such a short outbox from disk.
    await restart(owner)
    damage(owner.disk, /^outbox\//, COUNT - 1)
    damage(owner.disk, /^outbox\//, COUNT - 3, 'a missing row')
    peer.boot()
    await world.clock.advance(6000)
    await world.connect('remote', 'node-2')
    await publish('u', 1)
    await world.clock.advance(3000)
    assertReceived('remote', [COUNT - 3, COUNT - 1], 'u')
    assert.equal(logged('storage.record-lost').length, 2)
    assert.ok(owner.broker?.forwarder.areQueuesEmpty)
  })
})
