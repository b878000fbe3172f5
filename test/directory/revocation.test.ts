import assert from 'node:assert/strict'
import type { UserRecord } from '../../core/ports/directory.ts'
import type { QoS } from '../../core/qos.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { editDirectory, type DirectoryEdit } from '../../sim/world/directory-admin.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { HookRules } from '../../src/auth/access-hooks.ts'
import { ClientAcl } from '../../src/auth/client-acl.ts'
import { generateSecret } from '../../src/auth/password-hash.ts'
import { ClientConnection } from '../../src/mqtt/connection/client-connection.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from '../regressions/support.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { RuleSource } from '../../src/auth/rule-source.ts'

const PATCH = { isPatch: true }
const rules = (permission: string, ...topics: string[]) =>
  topics.map(topic => ({ permission, action: 'subscribe', topic }))
const ALLOW = rules('allow', '#', '$queue/#')
const DENY = rules('deny', '#', '$queue/#')
const ABSTAIN: RuleSource = { judge: () => undefined, mayReadSome: () => false }

/** A cluster with a publisher and a user `ann` that may read everything. `prefix` is empty, or `acme:` for a tenant. */
class Scene {
  world!: ClusterWorld
  readonly prefix: string
  readonly ann: string
  /** The node-wide ACL, which `reload` replaces. */
  #acl = ABSTAIN
  #publisher!: SimClient

  constructor(prefix = '') {
    this.prefix = prefix
    this.ann = `${prefix}ann`
  }

  async start(
    replicationFactor: number,
    queues: readonly string[] = [],
    ann: UserRecord = {},
  ): Promise<this> {
    const { prefix } = this
    const options = {
      filters: ['t/#'],
      maxBytes: 2 ** 30,
      inflightMax: 3,
      ackTimeoutMs: 60_000,
      attemptsMax: 5,
    }
    const reloadable: RuleSource = {
      ...ABSTAIN,
      judge: (...request) => this.#acl.judge(...request),
      judgeFilter: (...request) => this.#acl.judgeFilter?.(...request) ?? 'accepted',
    }
    this.world = await ClusterWorld.start(replicationFactor, {
      users: { acls: [reloadable] },
    })
    const passwordHash = PASSWORD_HASH
    await this.edit(async ({ users, roles, tenants }) => {
      await tenants.put('acme', {}, {})
      await roles.put(`${prefix}reader`, { acl: ALLOW }, {})
      await users.put(`${prefix}admin`, { passwordHash, superuser: true }, {})
      return users.put(this.ann, { passwordHash, roles: [`${prefix}reader`], ...ann }, {})
    })
    const { broker } = this.world.node('node-0')
    for (const name of queues)
      await this.settle(broker!.features.queues.declare({ ...options, name: prefix + name }))
    await this.world.clock.advance(2000)
    this.#publisher = await this.world.connect('publisher', 'node-0', { username: `${prefix}admin` })
    return this
  }

  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    void Promise.allSettled([promise]).then(() => (isSettled = true))
    while (!isSettled) await this.world.clock.advance(1)
    return promise
  }

  /** Returns the members that did not confirm the change. */
  async tryEdit(edit: DirectoryEdit): Promise<string[]> {
    const members = await this.settle(editDirectory(this.world.node('node-0'), edit))
    return members.flatMap(({ nodeId, sequence }) => (sequence === null ? nodeId : []))
  }

  async edit(edit: DirectoryEdit): Promise<void> {
    assert.deepEqual(await this.tryEdit(edit), [])
  }

  update(change: UserRecord): Promise<void> {
    return this.edit(({ users }) => users.put(this.ann, change, PATCH))
  }

  reload(acl: RuleSource): void {
    this.#acl = acl
    for (const { broker } of this.world.nodes) broker?.mqtt.setAccess()
  }

  async publish(count: number, level = 't'): Promise<void> {
    for (let i = 0; i < count; i++) {
      this.#publisher.publish(`${level}/${i}`, 2, { retain: level === 'retained' })
      await this.world.clock.advance(20)
    }
  }

  /** Publishes one message, and calls `interrupt` after it is buffered for the client and before it is flushed. */
  async publishInterrupted(clientId: string, nodeId: string, interrupt: () => unknown): Promise<void> {
    const sender = this.world.node(nodeId).broker!.mqtt.sessions.held.get(clientId)!.client!
    const send = sender.sendAcknowledged.bind(sender)
    sender.sendAcknowledged = (...delivery) => {
      const isSent = send(...delivery)
      interrupt()
      return isSent
    }
    await this.publish(1)
  }

  /** Returns the clients to which a broker has written a message since `sinceMs`. */
  servedSince(sinceMs: number): string[] {
    const later = this.world.history.deliveries.filter(({ writtenMs }) => writtenMs >= sinceMs)
    return [...new Set(later.map(({ clientId }) => clientId))].sort()
  }
}

/** The ways in which a message leaves the broker. `%` stands for a name that only one client uses. */
const WAYS_OUT: Record<string, readonly [filter: string, qos: QoS]> = {
  'QoS 0': ['t/#', 0],
  'QoS 1': ['t/#', 1],
  'QoS 2': ['t/#', 2],
  shared: ['$share/%/t/#', 1],
  retained: ['retained/#', 1],
  queue: ['$queue/%', 1],
  'consumer group': ['$queue/log@%', 1],
  stream: ['$stream/log', 1],
}

/** A client's node before and after the loss. All but the first are offline during it, with a backlog and unacknowledged messages. */
const SITUATIONS = {
  connected: ['node-0', 'node-0'],
  reconnected: ['node-0', 'node-0'],
  migrated: ['node-0', 'node-1'],
  restarted: ['node-1', 'node-1'],
  'failed-over': ['node-2', 'node-0'],
} as const

interface Loss {
  readonly prefix?: string
  readonly ann?: UserRecord
  readonly apply: (scene: Scene) => Promise<void> | void
}

const setRole = (acl: typeof ALLOW) => (scene: Scene) =>
  scene.edit(({ roles }) => roles.put(`${scene.prefix}reader`, { acl }, {}))
const removeRole: DirectoryEdit = ({ users }) => users.put('ann', { roles: [] }, PATCH)

const LOSSES: Record<string, Loss> = {
  'the user loses its role': { apply: scene => scene.edit(removeRole) },
  "a tenant's role loses its rules": { prefix: 'acme:', apply: setRole(rules('allow', 'other')) },
  'the role refuses the subscribed filters': {
    apply: setRole([...rules('deny', 'eq t/#', 'eq retained/#', '$queue/#'), ...ALLOW]),
  },
  "the user's own ACL denies": { apply: scene => scene.update({ acl: DENY }) },
  'the user is no longer a superuser': {
    ann: { roles: [], superuser: true },
    apply: scene => scene.update({ superuser: false }),
  },
  'the user loses its client ids': { apply: scene => scene.update({ clientIds: ['other'] }) },
  'the password changes': { apply: scene => scene.update({ passwordHash: generateSecret().hash }) },
  'the user is disabled': { apply: scene => scene.update({ disabled: true }) },
  'the user is deleted': { apply: scene => scene.edit(({ users }) => users.delete('ann', {})) },
  'the tenant is deleted': {
    prefix: 'acme:',
    apply: scene => scene.edit(({ tenants }) => tenants.delete('acme', {})),
  },
  'a reloaded ACL denies': {
    apply: scene => scene.reload(ClientAcl.parse(DENY, { clientId: '', username: 'ann' })),
  },
  'the authorize hook denies': { apply: scene => scene.reload(new HookRules(() => false, silentLogger)) },
}

/** Runs every way out in every situation. Returns all clients, and those that got a message after the loss. */
async function lose({ prefix, ann, apply }: Loss): Promise<{ all: string[]; served: string[] }> {
  const queues = ['log', ...Object.keys(SITUATIONS).flatMap(name => [name, `log@${name}`])]
  const scene = await new Scene(prefix).start(2, queues, ann)
  const { world } = scene
  await scene.publish(12, 'retained')
  const clients = Object.entries(SITUATIONS).flatMap(([situation, [before, after]]) =>
    Object.entries(WAYS_OUT).map(([way, [filter, qos]]) => {
      const answer = () => ({ reasonCode: 0, delayMs: 3000 })
      const client = world.client(`${way}, ${situation}`, after, { username: scene.ann, answer })
      client.subscribe({ filter: filter.replace('%', situation), qos, barrier: 'all' })
      client.connect(before)
      return { client, situation }
    }),
  )
  const all = clients.map(({ client }) => client.profile.clientId).sort()
  await world.clock.advance(500)
  await scene.publish(12)
  await world.clock.advance(500)
  assert.deepEqual(scene.servedSince(0), all)
  for (const { client, situation } of clients) if (situation !== 'connected') client.dropConnection(false)
  await scene.publish(2)
  await world.clock.advance(200)

  await apply(scene)
  const lostMs = world.clock.now()
  await scene.publish(2)
  world.node('node-1').crash('test')
  await world.clock.advance(6000)
  world.node('node-2').loseMachine()
  await world.clock.advance(7000)
  for (const { client } of clients) client.connect()
  await world.clock.advance(1500)
  await scene.publish(2)
  await world.clock.advance(500)
  assert.deepEqual(world.uncaughtErrors, [])
  return { all, served: scene.servedSince(lostMs) }
}

describe('revocation', function () {
  this.timeout(120_000)

  it('leaves every way out open if the change keeps the access', async () => {
    const { all, served } = await lose({ prefix: 'acme:', apply: setRole(ALLOW) })
    assert.deepEqual(served, all)
  })

  for (const [name, loss] of Object.entries(LOSSES))
    it(`closes every way out when ${name}`, async () => assert.deepEqual((await lose(loss)).served, []))

  it("returns a consumer's messages to permitted consumers only, and resumes when access returns", async () => {
    const scene = await new Scene().start(1, ['jobs'])
    const { world } = scene
    const silent = { username: 'ann', answer: () => undefined }
    const owner = world.holdersOf('\0jobs')[0]!
    await world.subscribe('holding', owner, '$queue/jobs', silent)
    await scene.publish(3)
    await world.subscribe('idle', owner, '$queue/jobs', silent)
    scene.reload(new HookRules(() => false, silentLogger))
    const permitted = await world.subscribe('permitted', 'node-1', '$queue/jobs', { username: 'admin' })
    const counts = () => ['holding', 'idle', 'permitted'].map(clientId => world.receivedBy(clientId).length)
    assert.deepEqual(counts(), [3, 0, 3])
    permitted.disconnect()
    scene.reload(ABSTAIN)
    await scene.publish(6)
    await world.clock.advance(500)
    assert.deepEqual(counts(), [6, 3, 3])
  })

  it('stops a refused shared subscription beside a permitted one to the same topics', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const client = await world.subscribe('c', 'node-0', 't/#', { username: 'ann' })
    client.subscribe({ filter: 't/#', group: 'g', qos: 1, barrier: 'all' })
    await world.subscribe('permitted', 'node-1', '$share/g/t/#', { username: 'admin' })
    await setRole([{ permission: 'allow', action: 'subscribeLiteral', topic: 't/#' }])(scene)
    await scene.publish(4)
    await world.clock.advance(500)
    assert.deepEqual([world.receivedBy('c').length, world.receivedBy('permitted').length], [4, 4])
  })

  it('releases the packet identifier of a QoS 2 message that it may not resend', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const client = await world.connect('c', 'node-0', { username: 'ann' })
    client.subscribe({ filter: 't/#', qos: 2, barrier: 'all' })
    await world.clock.advance(500)
    client.setStalled(true)
    await scene.publish(1)
    client.dropConnection(false)
    await scene.edit(removeRole)
    const lostMs = world.clock.now()
    client.connect()
    await world.clock.advance(500)
    assert.deepEqual(scene.servedSince(lostMs), [])
    assert.equal(world.history.acknowledgements.filter(({ kind }) => kind === 'pubrel').length, 1)
  })

  it('queues nothing for a session that a long scan has already passed', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const client = await world.subscribe('c', 'node-0', 't/#', { username: 'ann' })
    client.disconnect()
    const { localIndex, mqtt } = world.node('node-0').broker!.parts
    await world.connect('later', 'node-0', { username: 'ann' })
    for (let i = 0; i < 3; i++) assert.equal(localIndex.match('t/0').length, 1)
    // The scan may yield to publishers before any session.
    let matches: number | undefined
    mqtt.sessions.held.get('later')!.reauthorize = () => (matches = localIndex.match('t/0').length)
    await scene.edit(removeRole)
    assert.equal(matches, 0)
  })

  it('applies to a node that was no member at the time, before that node resumes', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const client = await world.subscribe('c', 'node-2', 't/#', { username: 'ann' })
    client.disconnect()
    await scene.publish(3)
    const node = world.node('node-2')
    node.setWatching(false)
    node.stop()
    await world.clock.advance(15_000)
    await scene.edit(removeRole)
    node.continue(false)
    client.connect()
    await world.clock.advance(5000)
    assert.deepEqual([client.isConnected, world.receivedBy('c')], [true, []])
  })

  for (const [title, acl, expectedCount] of [
    ['discards the output that a suspended member withholds', rules('allow', 'other'), 0],
    ['resends withheld output that is still permitted', rules('allow', 't/#'), 1],
  ] as const)
    it(title, async () => {
      const scene = await new Scene().start(1)
      const { world } = scene
      const client = await world.subscribe('c', 'node-2', 't/#', { username: 'ann' })
      const { mqtt } = world.node('node-2').broker!
      const { connection } = mqtt.sessions.held.get('c')!.client!
      assert.ok(connection instanceof ClientConnection)
      const { ownership } = connection.services
      const mayAcknowledge = ownership.mayAcknowledge.bind(ownership)
      await scene.publishInterrupted('c', 'node-2', () => (ownership.mayAcknowledge = () => false))
      await setRole(acl)(scene)
      assert.deepEqual(world.receivedBy('c'), [])
      ownership.mayAcknowledge = mayAcknowledge
      mqtt.sessions.setSuspended(false)
      await world.clock.advance(5000)
      assert.deepEqual([client.isConnected, world.receivedBy('c').length], [true, expectedCount])
    })

  it('discards the output that a paused node buffered before it lost its membership', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const client = await world.subscribe('c', 'node-2', 't/#', { username: 'ann' })
    const node = world.node('node-2')
    await scene.publishInterrupted('c', 'node-2', () => node.stop())
    await world.clock.advance(15_000)
    await scene.edit(removeRole)
    node.continue(false)
    await world.clock.advance(5000)
    assert.deepEqual([client.isConnected, world.receivedBy('c')], [true, []])
  })

  it('applies to the backlog of a client that reconnects before the scan', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const client = await world.subscribe('c', 'node-2', 't/#', { username: 'ann' })
    client.disconnect()
    await scene.publish(3)
    // The scan for this change delays the next one.
    await scene.update({ clientIds: ['c'] })
    world.clock.schedule(50, () => client.connect())
    await scene.edit(removeRole)
    await world.clock.advance(500)
    assert.deepEqual([client.isConnected, world.receivedBy('c')], [true, []])
  })

  it('drops the backlog of a subscription that a new user may not inherit, even in a later connection', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    for (const { mqtt } of world.nodes.map(brokerOf)) {
      const { userTag: _, ...unbound } = mqtt.access
      mqtt.setAccess(unbound)
    }
    const acl = [...rules('deny', 'eq t/#'), ...ALLOW]
    await scene.edit(({ users }) => users.put('bob', { passwordHash: PASSWORD_HASH, acl }, {}))
    const client = await world.subscribe('c', 'node-2', 't/#', { username: 'ann' })
    client.subscribe({ filter: 'kept/#', qos: 1, barrier: 'all' })
    await world.clock.advance(500)
    client.disconnect()
    // These fill the window of the first connection, which acknowledges none.
    await scene.publish(100, 'kept')
    await scene.publish(3)
    const first = await world.connect('c', 'node-2', { username: 'bob', answer: () => undefined })
    first.disconnect()
    await world.connect('c', 'node-2', { username: 'bob' })
    await world.clock.advance(500)
    const topics = new Set(world.history.deliveries.map(({ topic }) => topic))
    assert.deepEqual([topics.has('kept/99'), topics.has('t/0')], [true, false])
  })

  for (const event of ['restart', 'migration'])
    it(`drops the backlog of a refused and removed subscription after a ${event}, and no other`, async () => {
      const scene = await new Scene().start(1)
      const { world } = scene
      const subscriptionTo = (level: string) => ({ filter: `${level}/#`, qos: 1, barrier: 'all' }) as const
      const client = await world.connect('c', 'node-2', { username: 'ann', answer: () => undefined })
      for (const level of ['kept', 'left', 't']) client.subscribe(subscriptionTo(level))
      await world.clock.advance(500)
      // These fill the window, because the client acknowledges none.
      await scene.publish(30, 'kept')
      for (const level of ['left', 't']) await scene.publish(1, level)
      const isAccepted = (filter: string): boolean => filter === 'kept/#' || filter.startsWith('left/')
      scene.reload({ ...ABSTAIN, judgeFilter: filter => (isAccepted(filter) ? 'accepted' : 'refused') })
      await world.clock.advance(1000)
      for (const level of ['left', 't']) client.unsubscribe(subscriptionTo(level))
      await world.clock.advance(500)
      client.disconnect()
      await world.clock.advance(500)
      if (event === 'restart') world.node('node-2').crash('killed by the test')
      await world.clock.advance(5000)
      await world.connect('c', event === 'restart' ? 'node-2' : 'node-1', { username: 'ann' })
      await world.clock.advance(5000)
      const topics = new Set(world.history.deliveries.map(({ topic }) => topic))
      assert.deepEqual([topics.has('kept/29'), topics.has('left/0'), topics.has('t/0')], [true, true, false])
    })

  it('is not confirmed without a node that serves on peer leases, unknown to the contacted node', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const contacted = world.node('node-0')
    contacted.shouldRestart = false
    contacted.crash('test')
    await world.clock.advance(15_000)
    world.conditions.block('node-2', STORE)
    world.conditions.block(STORE, 'node-2')
    await world.clock.advance(12_000)
    contacted.boot()
    await world.clock.advance(1000)
    assert.deepEqual(await scene.tryEdit(removeRole), ['node-2'])
    assert.equal(world.node('node-2').broker?.coordinator.mayAcknowledge(), true)
  })

  it('is not confirmed without a member that the contacted node has not noticed yet', async () => {
    const scene = await new Scene().start(1)
    const { world } = scene
    const node = world.node('node-2')
    node.shouldRestart = false
    node.crash('test')
    await world.clock.advance(15_000)
    world.node('node-0').setWatching(false)
    node.boot()
    await world.clock.advance(1000)
    assert.deepEqual(await scene.tryEdit(removeRole), ['node-2'])
  })
})
