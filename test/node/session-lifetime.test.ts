import assert from 'node:assert/strict'
import { LEVEL_SHIFT, PROTOCOL_LEVEL } from '../../core/capabilities.ts'
import { NEVER_EXPIRES } from '../../core/limits.ts'
import { skipTime } from '../../sim/age/scaling.ts'
import { editDirectory } from '../../sim/world/directory-admin.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { resultOf } from '../regressions/support.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const DAY_MS = 86_400_000
const ENDLESS = { version: 4, expirySeconds: NEVER_EXPIRES } as const

describe('The lifetime of offline sessions in a cluster', function () {
  this.timeout(120_000)
  let world: ClusterWorld

  async function leave(clientId: string, nodeId: string, username?: string): Promise<void> {
    const client = await world.subscribe(clientId, nodeId, `to/${clientId}`, { ...ENDLESS, username })
    client.disconnect()
    await world.clock.advance(500)
  }

  /** Lets the time pass in which no process would do anything but renew its lease. */
  async function pass(ms: number): Promise<void> {
    skipTime(ms, world)
    await world.clock.advance(2000)
  }

  const held = (): string[] =>
    world.nodes.flatMap(({ broker }) => broker?.mqtt.sessions.held.clientIds() ?? []).sort()

  for (const event of ['a restart', 'a drain', 'a failover'] as const)
    it(`counts the time offline across ${event}`, async () => {
      world = await ClusterWorld.start(2)
      await leave('old', 'node-0')
      await pass(4 * DAY_MS)
      await leave('recent', 'node-0')
      const node = world.node('node-0')
      node.shouldRestart = event === 'a restart'
      if (event === 'a failover') node.loseMachine()
      else node.restart(event === 'a drain' ? 'drain' : 'keep')
      await world.clock.advance(30_000)
      await pass(4 * DAY_MS)
      assert.deepEqual(held(), ['old', 'recent'])

      for (const { nodeId } of world.nodes) world.capacityOf(nodeId).level = 'tight'
      for (let i = 0; i < 4; i++) await pass(60_000)
      assert.deepEqual(held(), ['recent'])
      const findings = world.nodes.flatMap(({ broker }) => broker?.healthReport().findings ?? [])
      assert.equal(findings.filter(({ kind }) => kind === 'sessions-ended-early').length, 1)
    })

  for (const level of [4, PROTOCOL_LEVEL])
    it(`keeps a session of seven days for longer only if it comes from 0.7.0, with protocol level ${level}`, async () => {
      world = await ClusterWorld.start(1, { nodes: 2 }, ({ mesh }) =>
        mesh.features.set('node-0', level << LEVEL_SHIFT),
      )
      ;(await world.connect('device', 'node-0', { expirySeconds: 604_800 })).disconnect()
      await world.clock.advance(500)
      world.node('node-0').restart('drain')
      await world.clock.advance(20_000)
      await pass(8 * DAY_MS)
      assert.deepEqual(held(), level === 4 ? ['device'] : [])
    })

  it('frees space in etcd before it refuses new sessions, and spares those with messages', async () => {
    world = await ClusterWorld.start(1, { nodes: 2 })
    await leave('commanded', 'node-0')
    for (let i = 0; i < 12; i++) await leave(`device-${i}`, 'node-1')
    const backend = await world.connect('backend', 'node-0', { cleanStart: true, expirySeconds: 0 })
    backend.publish('to/commanded', 1)
    await world.clock.advance(500)
    backend.disconnect()
    await world.clock.advance(500)
    await pass(8 * DAY_MS)
    assert.equal(held().length, 13)

    const { service } = world
    service.quotaBytes = service.state.sizeBytes / 0.76
    for (let i = 0; i < 10; i++) await pass(12 * 60_000)
    assert.ok(service.state.sizeBytes < 0.74 * service.quotaBytes)
    assert.ok(held().includes('commanded') && held().includes('device-11'), held().join())
    assert.ok(!held().includes('device-0'))
  })

  it('replaces a full tenant’s abandoned sessions with new ones, and no others', async () => {
    world = await ClusterWorld.start(1, { nodes: 1, users: { acls: [] } })
    const node = world.node('node-0')
    const acl = [{ permission: 'allow', action: 'all', topic: '#' }] as const
    await resultOf(
      world,
      editDirectory(node, ({ tenants }) => tenants.put('acme', { sessionsMax: 3 }, {})),
    )
    await resultOf(
      world,
      editDirectory(node, ({ users }) => users.put('acme:u', { passwordHash: PASSWORD_HASH, acl }, {})),
    )
    await leave('outsider', 'node-0')
    for (const clientId of ['first', 'second']) await leave(clientId, 'node-0', 'acme:u')
    await pass(8 * DAY_MS)
    await leave('recent', 'node-0', 'acme:u')
    await pass(DAY_MS)
    const names = (): string[] =>
      held()
        .map(clientId => /\w+$/.exec(clientId)?.[0] ?? '')
        .sort()
    assert.deepEqual(names(), ['first', 'outsider', 'recent', 'second'])

    const connect = (clientId: string) =>
      world.connect(clientId, 'node-0', { ...ENDLESS, username: 'acme:u' })
    assert.ok((await connect('new1')).isConnected)
    assert.deepEqual(names(), ['new1', 'outsider', 'recent', 'second'])
    assert.deepEqual(
      [(await connect('new2')).isConnected, (await connect('new3')).isConnected],
      [true, false],
    )
    assert.deepEqual(names(), ['new1', 'new2', 'outsider', 'recent'])
  })
})
