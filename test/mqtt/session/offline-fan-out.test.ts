import assert from 'node:assert/strict'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { PacedStore } from '../../../src/storage/paced-store.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const SESSIONS = 2000
const BUDGET = { operations: 100, bytes: Infinity }
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } }
const DEVICES = Array.from({ length: SESSIONS }, (_, index) => `device-${index}`)

type Disk = Map<string, Uint8Array>

/** A broker on a `PacedStore` whose commits the test can run one at a time. */
class PacedNode {
  readonly disk: Disk
  readonly harness: MqttHarness
  /** While true, commits wait for `commit`. */
  isStepping = false
  readonly #dueCommits: (() => void)[] = []

  /** Opens a copy of `disk`, as a restart after a crash would find it. */
  constructor(disk: Disk) {
    this.disk = new Map(disk)
    const defer = (task: () => void): void => {
      if (this.isStepping) this.#dueCommits.push(task)
      else void Promise.resolve().then(task)
    }
    const store = new MemoryStore({ clock: { defer }, entries: this.disk })
    this.harness = new MqttHarness({ connectionsMax: SESSIONS + 1 }, new PacedStore(store, BUDGET))
  }

  /** The number of queued messages on disk. */
  get storedCount(): number {
    return [...this.disk.keys()].filter(key => key.includes('/2/')).length
  }

  async commit(): Promise<void> {
    const commit = this.#dueCommits.shift() ?? assert.fail('no commit is due')
    commit()
    await this.harness.settle()
  }

  async connectDevices(): Promise<MemoryClient[]> {
    const devices = DEVICES.map(clientId => {
      const device = this.harness.open()
      device.send({ cmd: 'connect', protocolVersion: 5, clientId, keepalive: 0, ...PERSISTENT })
      return device
    })
    while (devices.some(({ received }) => received.length === 0)) await this.harness.settle()
    await this.harness.settle()
    return devices
  }

  /** Connects every device, and counts the devices by the sequence of payloads that they receive. */
  async deliveries(): Promise<Record<string, number>> {
    const counts: Record<string, number> = {}
    for (const device of await this.connectDevices()) {
      const payloads = device
        .of('publish')
        .map(({ payload }) => String(payload))
        .join()
      counts[payloads] = (counts[payloads] ?? 0) + 1
    }
    return counts
  }
}

function publish(publisher: MemoryClient, qos: 1 | 2, dup = false): void {
  publisher.send({
    cmd: 'publish',
    topic: 'a',
    payload: `qos${qos}`,
    qos,
    dup,
    retain: false,
    messageId: qos,
  })
}

describe('a publish to thousands of offline sessions through a PacedStore', function () {
  this.timeout(60_000)
  let subscribed: Disk

  before(async () => {
    const node = new PacedNode(new Map())
    const devices = await node.connectDevices()
    for (const device of devices)
      device.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 2 }] })
    while (devices.some(device => device.of('suback').length === 0)) await node.harness.settle()
    for (const device of devices) device.vanish()
    await node.harness.settle()
    subscribed = node.disk
  })

  async function start(disk: Disk): Promise<{ node: PacedNode; publisher: MemoryClient }> {
    const node = new PacedNode(disk)
    await node.harness.restore()
    return { node, publisher: await node.harness.connect('publisher', PERSISTENT) }
  }

  /** Publishes at QoS 1 and then at QoS 2, and commits nothing yet. */
  async function publishBoth(): Promise<{ node: PacedNode; publisher: MemoryClient }> {
    const { node, publisher } = await start(subscribed)
    node.isStepping = true
    publish(publisher, 1)
    publish(publisher, 2)
    await node.harness.settle()
    return { node, publisher }
  }

  it('is acknowledged only once it is committed for every session, and is delivered in order', async () => {
    const { node, publisher } = await publishBoth()
    let commitCount = 0
    for (; publisher.of('pubrec').length === 0; commitCount++) {
      assert.equal(publisher.of('puback').length, node.storedCount < SESSIONS ? 0 : 1)
      await node.commit()
    }
    assert.equal(node.storedCount, 2 * SESSIONS)
    assert.ok(commitCount >= SESSIONS / BUDGET.operations, `only ${commitCount} commits`)
    assert.deepEqual(
      publisher.received.map(({ cmd }) => cmd),
      ['connack', 'puback', 'pubrec'],
    )
    node.isStepping = false
    assert.deepEqual(await node.deliveries(), { 'qos1,qos2': SESSIONS })
  })

  /** Restarts on `disk`, retransmits the message of each QoS in `levels` once, and expects PUBREC as the last response. */
  async function retransmit(disk: Disk, levels: readonly (1 | 2)[]): Promise<PacedNode> {
    const { node, publisher } = await start(disk)
    assert.equal(publisher.of('connack')[0]?.sessionPresent, true)
    for (const qos of levels) publish(publisher, qos, true)
    await node.harness.settle()
    assert.equal(publisher.received.at(-1)?.cmd, 'pubrec')
    return node
  }

  it('is duplicated at QoS 1 only for the sessions that had stored it, when retransmitted after a crash', async () => {
    const { node } = await publishBoth()
    while (node.storedCount < SESSIONS / 2) await node.commit()
    const { storedCount } = node
    const restarted = await retransmit(node.disk, [1, 2])
    assert.deepEqual(await restarted.deliveries(), {
      'qos1,qos1,qos2': storedCount,
      'qos1,qos2': SESSIONS - storedCount,
    })
  })

  it('[MQTT-4.3.3-10] is delivered once at QoS 2 when retransmitted, if the node crashed as soon as any session stored it', async () => {
    const { node } = await publishBoth()
    while (node.storedCount <= SESSIONS) await node.commit()
    const restarted = await retransmit(node.disk, [2])
    assert.deepEqual(await restarted.deliveries(), { 'qos1,qos2': SESSIONS })
  })
})
