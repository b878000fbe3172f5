import assert from 'node:assert/strict'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { decodeOwnership } from '../../coordination/records/session-record.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { Stage } from './support/queue-stage.ts'

describe('A session that is migrating when the coordination store is replaced', function () {
  this.timeout(60_000)
  let stage: Stage
  let client: SimClient

  beforeEach(async () => {
    stage = new Stage(1, 3)
    for (const node of stage.world.nodes) node.boot()
    await stage.pass(3)
    client = stage.client('x')
    client.subscribe({ filter: 't', qos: 1, barrier: 'all' })
    client.connect('node-0')
    await stage.pass(1)
    client.dropConnection(false)
    await stage.pass(1)
  })

  function recordedOwner(): string | undefined {
    const { cluster, service } = stage.world
    const entry = service.state.get(coordinationKeys(cluster).session('x'))
    return entry && decodeOwnership(entry)?.node
  }

  const holders = (): string[] =>
    stage.world.nodes.flatMap(({ nodeId, broker }) => (broker?.mqtt.sessions.held.has('x') ? nodeId : []))

  /** Advances in steps of 20 µs, which is less than the network latency, for at most two seconds. */
  async function stepUntil(isReached: () => boolean): Promise<void> {
    for (let step = 0; step < 100_000 && !isReached(); step++) await stage.pass(0.00002)
    assert.ok(isReached())
  }

  /** Reconnects the client to node-1, and returns as soon as that node's claim is in the store, before the node learns of it. */
  async function beginMigration(): Promise<void> {
    client.connect('node-1')
    await stepUntil(() => recordedOwner() === 'node-1')
  }

  async function publish(): Promise<void> {
    const publisher = stage.client('p')
    publisher.connect('node-2')
    await stage.pass(1)
    publisher.publish('t', 1)
    await stage.pass(2)
  }

  it('returns to its old owner if the new one crashed before activating it', async () => {
    await publish()
    await beginMigration()
    client.dropConnection(false)
    stage.world.node('node-1').shouldRestart = false
    stage.world.node('node-1').crash('killed')
    await stage.pass(6)
    stage.world.replaceStore('empty')
    await stage.pass(20)
    stage.world.node('node-1').boot()
    await stage.pass(20)
    assert.deepEqual(holders(), ['node-0'])
    client.connect('node-2')
    await stage.pass(5)
    assert.deepEqual([holders(), stage.got('x').length], [['node-2'], 1])
  })

  it('returns to its old owner if the new one crashed during the write that activates it', async () => {
    await publish()
    await beginMigration()
    const target = stage.world.node('node-1')
    const { disk } = target
    const { writeMs } = disk
    const committed = new Map(disk.entries)
    disk.writeMs = 60_000
    await stage.pass(0.5)
    assert.deepEqual([holders(), client.isConnected], [['node-0', 'node-1'], false])
    client.dropConnection(false)
    target.shouldRestart = false
    target.crash('killed')
    // The crash may have kept the uncommitted writes.
    disk.entries.clear()
    for (const [key, value] of committed) disk.entries.set(key, value)
    disk.writeMs = writeMs
    await stage.pass(6)
    stage.world.replaceStore('empty')
    await stage.pass(20)
    target.boot()
    await stage.pass(20)
    client.connect('node-2')
    await stage.pass(5)
    assert.deepEqual([holders(), stage.got('x').length], [['node-2'], 1])
  })

  it('is not resumed from the outdated copy on its old owner while the new owner is paused', async () => {
    stage.world.backUpStore()
    await publish()
    await beginMigration()
    await stepUntil(() => client.isConnected)
    stage.world.node('node-1').stop()
    client.dropConnection(false)
    stage.world.replaceStore('backup')
    await stage.pass(20)
    client.connect('node-0')
    await stage.pass(5)
    assert.equal(client.isConnected, false)
    client.dropConnection(false)
    stage.world.node('node-1').continue(false)
    await stage.pass(30)
    assert.deepEqual([holders(), recordedOwner()], [['node-1'], 'node-1'])
  })
})
