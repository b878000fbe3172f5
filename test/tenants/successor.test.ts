import assert from 'node:assert/strict'
import { editDirectory, type DirectoryEdit } from '../../sim/world/directory-admin.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const ACME = { username: 'acme:u' }
const BETA = { username: 'beta:u' }

describe("a tenant that takes a deleted tenant's name", function () {
  this.timeout(120_000)
  let world: ClusterWorld

  async function edit(change: DirectoryEdit): Promise<void> {
    await Promise.all([editDirectory(world.node('node-0'), change), world.clock.advance(1000)])
  }

  const create = (tenant: string) =>
    edit(async ({ tenants, users }) => {
      await tenants.put(tenant, {}, {})
      return users.put(`${tenant}:u`, { passwordHash: PASSWORD_HASH, superuser: true }, {})
    })

  async function deleteAcme(): Promise<void> {
    await edit(({ tenants }) => tenants.delete('acme', {}))
    await world.clock.advance(10_000)
  }

  let publishers = 0
  async function publish(nodeId: string, profile: typeof ACME): Promise<void> {
    const client = await world.connect(`publisher-${publishers++}`, nodeId, profile)
    assert(client.publish('t', 1))
    await world.clock.advance(3000)
    client.disconnect()
  }

  /** Makes the node defer all forwards, so that they stay in the senders' outboxes. */
  async function fill(nodeId: string): Promise<void> {
    for (const node of world.nodes) world.capacityOf(node.nodeId).level = 'tight'
    world.capacityOf(nodeId).level = 'spent'
    await world.clock.advance(2000)
  }

  async function takeDown(nodeId: string): Promise<void> {
    world.node(nodeId).shouldRestart = false
    world.node(nodeId).crash('test')
    await world.clock.advance(8000)
  }

  async function boot(nodeId: string): Promise<void> {
    world.node(nodeId).boot()
    await world.clock.advance(15_000)
  }

  beforeEach(async () => {
    world = await ClusterWorld.start(1, { users: { acls: [] } })
    for (const tenant of ['acme', 'beta']) await create(tenant)
  })
  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  it("can be created while another tenant's orphaned messages wait for space", async () => {
    await world.subscribe('ended', 'node-1', '$share/g/t', { ...BETA, answer: () => undefined })
    const publisher = await world.connect('publisher', 'node-1', BETA)
    for (let count = 0; count < 80; count++) {
      assert(publisher.publish('t', 1, { isLarge: true, isImage: true }))
      await world.clock.advance(20)
    }
    const member = await world.subscribe('member', 'node-2', '$share/g/t', {
      ...BETA,
      answer: () => undefined,
    })
    member.disconnect()
    world.capacityOf('node-2').level = 'low'
    await world.connect('ended', 'node-1', { ...BETA, cleanStart: true })
    await deleteAcme()
    assert(world.node('node-1').broker!.mqtt.sessions.orphans.count > 0)
    await create('acme')
    assert((await world.connect('successor', 'node-0', ACME)).isConnected)
  })

  it('gets no will or shared-subscription message from a restored session, even one that had ended', async () => {
    ;(await world.subscribe('kept', 'node-1', '$share/kept/t', ACME)).disconnect()
    // A message in flight does not move to another member until the session ends.
    const ended = await world.subscribe('ended', 'node-1', '$share/ended/t', {
      ...ACME,
      answer: () => undefined,
    })
    await publish('node-1', ACME)
    const withWill = await world.connect('with-will', 'node-1', { ...ACME, willDelaySeconds: 0 })
    // The paused node keeps the redistribution from completing before the snapshot.
    const member = await world.subscribe('member', 'node-2', '$share/ended/t', ACME)
    world.node('node-2').stop()
    ended.disconnect()
    await world.connect('ended', 'node-1', { ...ACME, cleanStart: true })
    assert.equal(world.node('node-1').broker!.mqtt.sessions.orphans.count, 1)
    const snapshot = world.node('node-1').snapshot()
    world.node('node-2').continue(false)
    // They would otherwise reconnect as users of the new tenant.
    for (const client of [withWill, member]) client.disconnect()
    await deleteAcme()
    await create('acme')
    const successor = await world.subscribe('successor', 'node-0', '#', ACME)
    for (const group of ['kept', 'ended']) successor.subscribe({ filter: 't', group, qos: 1, barrier: 'all' })
    world.node('node-1').rollBack(snapshot)
    await boot('node-1')
    assert.deepEqual(world.receivedBy('successor'), [])
    await publish('node-1', ACME)
    assert.equal(world.receivedBy('successor').length, 3)
  })

  it('has a shared subscription whose backlog moves only to its own members', async () => {
    await deleteAcme()
    await create('acme')
    ;(await world.subscribe('old', 'node-1', '$share/g/t', ACME)).disconnect()
    await world.subscribe('neighbour', 'node-1', '$share/g/t', BETA)
    await publish('node-1', ACME)
    await world.clock.advance(2000)
    await world.subscribe('new', 'node-2', '$share/g/t', ACME)
    await world.clock.advance(1000)
    assert.deepEqual([world.receivedBy('new').length, world.receivedBy('neighbour')], [1, []])
  })

  it("gets no message from a restored outbox, which keeps other tenants' messages", async () => {
    const former = await world.subscribe('former', 'node-2', 't', ACME)
    former.disconnect()
    await world.subscribe('neighbour', 'node-2', 't', BETA)
    await takeDown('node-2')
    for (const profile of [ACME, BETA, ACME, BETA, ACME]) await publish('node-1', profile)
    const snapshot = world.node('node-1').snapshot()
    await boot('node-2')
    await deleteAcme()
    await create('acme')
    await world.subscribe('successor', 'node-2', 't', ACME)
    await takeDown('node-2')
    world.node('node-1').rollBack(snapshot)
    await boot('node-1')
    const { peers } = world.node('node-1').broker!.forwarder
    const { queue } = peers.byId.get('node-2')!
    const restored = queue.count
    await publish('node-1', ACME)
    await boot('node-2')
    assert.deepEqual([world.receivedBy('successor').length, restored, queue.count], [1, 2, 0])
  })

  it('keeps its own messages in the outbox of a node that crashes with a slow clock', async () => {
    world.node('node-1').jumpWallClock(-5000)
    await deleteAcme()
    await create('acme')
    await world.subscribe('successor', 'node-2', 't', ACME)
    await takeDown('node-2')
    await publish('node-1', ACME)
    await takeDown('node-1')
    await boot('node-1')
    await boot('node-2')
    assert.equal(world.receivedBy('successor').length, 1)
  })

  it('cannot be created while messages of the former one wait for a lagging node', async () => {
    const isReserved = () =>
      world.node('node-0').broker!.features.directory!.records.cache.get('tenants', 'acme') !== undefined
    for (const profile of [BETA, ACME])
      (await world.subscribe(profile.username, 'node-2', 't', profile)).disconnect()
    await fill('node-2')
    for (const profile of [BETA, ACME]) await publish('node-1', profile)
    await deleteAcme()
    assert.equal(world.node('node-1').broker!.forwarder.peers.byId.get('node-2')!.queue.count, 2)
    assert(isReserved())
    world.capacityOf('node-2').level = 'ample'
    await world.clock.advance(10_000)
    assert(!isReserved())
  })
})
