import assert from 'node:assert/strict'
import type { QueuesView, QueueView } from '../../src/schemas/admin/queues.ts'
import { PacketSocket } from '../durability/packet-socket.ts'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { replicasInSync } from '../faults/replicas-in-sync.ts'
import { LabClient } from '../faults/lab-client.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { releasedSoftware } from './released-software.ts'

/** The last release that stores no enqueue times. It rejects storage rows with a format version above 6. */
const RELEASE = 'cd82b21270cb123dca1060973ab2d9b22b40e6d3'
const COUNT = 12
const [NEW, OLD] = ['n0', 'n1']

describe('a queue on an upgraded node whose replica host runs the older release cd82b21', function () {
  this.timeout(600_000)
  let lab: ClusterLab
  const sockets: PacketSocket[] = []

  beforeEach(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
    lab = await ClusterLab.start(
      2,
      { sessions: { copies: 2 } },
      { software: await releasedSoftware(RELEASE) },
    )
  })

  afterEach(async () => {
    for (const socket of sockets) socket.drop()
    await lab.close()
  })

  it('keeps every message through failover, and has the upgraded node’s offsets and delivery counts after migrating back @ci', async () => {
    await lab.stop(NEW)
    lab.upgrade(NEW)
    await lab.startNode(NEW)
    assert.equal(await lab.grapevine(NEW, 'queues', 'create', 'dead'), 0)
    const options = [
      '--partitions',
      '2',
      '--dead-letters',
      'dead',
      '--deliveries-max',
      '2',
      '--inflight-max',
      '16',
      '--ordered',
    ]
    assert.equal(await lab.grapevine(NEW, 'queues', 'create', 'jobs', ...options), 0)
    await untilStatus(NEW, 'jobs', ({ nodeId, isRouted }) => isRouted && nodeId === `${NEW}, ${OLD}`)
    const publisher = new LabClient(NEW, lab.node(NEW).mqtt, { clientId: 'publisher' })
    await publisher.connack
    for (let number = 0; number < COUNT; number++) publisher.publish(`$queue/jobs/${number}`, `m${number}`)
    await lab.until('all messages are acknowledged', () => publisher.unacknowledgedCount === 0)
    publisher.end()
    const { partitions } = await untilStatus(NEW, 'jobs', ({ messages }) => messages === COUNT)
    const countOnNew = partitions.find(({ nodeId }) => nodeId === NEW)?.messages ?? 0
    assert(countOnNew > 0)
    const before = await receive(OLD, '$stream/jobs', COUNT)
    await receive(NEW, '$queue/jobs', COUNT)

    await replicasInSync(lab, [NEW, OLD])
    await lab.kill(NEW)
    await lab.destroyDisk(NEW)
    await untilStatus(OLD, 'jobs', ({ messages, nodeId }) => messages === COUNT && nodeId === OLD)
    const failedOver = await receive(OLD, '$stream/jobs', COUNT)
    assert.deepEqual(new Set(failedOver.keys()), new Set(before.keys()))

    await lab.until('failover is complete', async () => (await lab.metric(OLD, 'grapevine_stand_ins')) === 0)
    await lab.startNode(NEW)
    await replicasInSync(lab, [NEW, OLD])
    await lab.stop(OLD)
    await untilStatus(NEW, 'jobs', ({ messages, nodeId }) => messages === COUNT && nodeId === NEW)
    // Poll, because the broker lowers a message's stream offset while another partition may still have an older message.
    await lab.until('the messages enqueued on the new node have their offsets', async () => {
      const after = await receive(NEW, '$stream/jobs', COUNT)
      assert.deepEqual(new Set(after.keys()), new Set(before.keys()))
      // Offsets are in microseconds, and `before` was read from the old release, which has only millisecond precision.
      const kept = [...after].filter(
        ([payload, offset]) => Math.floor(offset / 1000) * 1000 === before.get(payload),
      )
      return kept.length >= countOnNew
    })
    // Only messages whose delivery count survived the failover reach --deliveries-max with this delivery.
    await receive(NEW, '$queue/jobs', COUNT - countOnNew + 1)
    await untilStatus(NEW, 'dead', ({ messages }) => messages === 1)
  })

  it('applies a --max-bytes update on both nodes, but refuses a --filter update, which the old release would not apply', async () => {
    await lab.stop(NEW)
    lab.upgrade(NEW)
    await lab.startNode(NEW)
    await replicasInSync(lab, [NEW, OLD])
    assert.equal(
      await lab.grapevine(NEW, 'queues', 'create', 'jobs', '--partitions', '2', '--max-bytes', '2KiB'),
      0,
    )
    await untilStatus(NEW, 'jobs', ({ nodeId, isRouted }) => isRouted && nodeId === `${NEW}, ${OLD}`)
    assert.equal(await lab.grapevine(NEW, 'queues', 'update', 'jobs', '--filter', 'a/#'), 1)
    assert.equal(await lab.grapevine(NEW, 'queues', 'update', 'jobs', '--max-bytes', '1MiB'), 0)
    await lab.until('the old node has the new limit', async () =>
      (await lab.get(OLD, '/api/v1/queues')).body.includes(`"maxBytes":${2 ** 20}`),
    )
    // Publish more than the old --max-bytes allows in either partition.
    const publisher = new LabClient(NEW, lab.node(NEW).mqtt, { clientId: 'publisher' })
    await publisher.connack
    for (let number = 0; number < 100; number++)
      publisher.publish('$queue/jobs/a', String(number).repeat(100))
    await lab.until('all messages are acknowledged', () => publisher.unacknowledgedCount === 0)
    publisher.end()

    await replicasInSync(lab, [NEW, OLD])
    await lab.kill(NEW)
    await lab.destroyDisk(NEW)
    await untilStatus(OLD, 'jobs', ({ messages, nodeId }) => messages === 100 && nodeId === OLD)
  })

  /** Subscribes until `count` messages have arrived, then disconnects. Acknowledges only `$stream` messages. Returns offsets by payload. */
  async function receive(nodeId: string, topic: string, count: number): Promise<Map<string, number>> {
    const offsets = new Map<string, number>()
    const socket = new PacketSocket(
      lab.node(nodeId).mqtt,
      5,
      packet => {
        if (packet.cmd === 'connack')
          socket.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] })
        if (packet.cmd !== 'publish') return
        offsets.set(String(packet.payload), Number(packet.properties?.userProperties?.['stream-offset']))
        if (topic.startsWith('$stream/'))
          socket.send({ cmd: 'puback', messageId: packet.messageId ?? 0, reasonCode: 0 })
      },
      () => undefined,
    )
    const identity = { clientId: `client-${sockets.push(socket)}`, clean: true, keepalive: 0 }
    socket.send({ cmd: 'connect', protocolId: 'MQTT', protocolVersion: 5, ...identity })
    await lab.until(`${count} messages of ${topic} arrive at ${nodeId}`, () => offsets.size >= count)
    socket.drop()
    return offsets
  }

  async function untilStatus(
    nodeId: string,
    name: string,
    holds: (status: NonNullable<QueueView['status']>) => boolean,
  ): Promise<NonNullable<QueueView['status']>> {
    let found: QueueView['status'] | undefined
    await lab.until(`the queue ${name} has the expected status at ${nodeId}`, async () => {
      const { status, body } = await lab.get(nodeId, '/api/v1/queues')
      found =
        status === 200
          ? (JSON.parse(body) as QueuesView).queues.find(queue => queue.name === name)?.status
          : null
      return found !== null && found !== undefined && holds(found)
    })
    return found ?? assert.fail()
  }
})
