import assert from 'node:assert/strict'
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet'
import type { WorldOptions } from '../../sim/world/environment.ts'
import { editDirectory, type DirectoryEdit } from '../../sim/world/directory-admin.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { rulesSchema } from '../../src/rules/pipeline/rule-schema.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { DelayWorld } from '../connectors/delay/delay-world.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { defaults } from '../sim/support/queue-stage.ts'

const DEAD = 'mqtt3.refused.dead-letters'
const BAD = 'not JSON'
const ERROR = 'rejected by the rule parse: json == 0: the payload is not JSON'
const FAILING_RULE = { name: 'parse', filters: ['in/#'], drop: true, where: 'json == 0' }

describe('An MQTT 3 message that fails at every attempt', function () {
  this.timeout(120_000)
  let cluster: DelayWorld
  let node: SimNode

  afterEach(() => assert.deepEqual(cluster.world.uncaughtErrors, []))

  async function start(options: Partial<WorldOptions> = {}): Promise<void> {
    const prepare = (world: ClusterWorld): void => void (world.compileRules = compileRules)
    cluster = new DelayWorld(await ClusterWorld.start(1, { nodes: 1, ...options }, prepare))
    node = cluster.world.node('node-0')
    await setRules([FAILING_RULE])
  }

  const setRules = (rules: object[]) =>
    cluster.run(({ features }) => features.rules!.apply(rulesSchema.parse(rules)))
  const edit = (change: DirectoryEdit) => cluster.run(() => editDirectory(node, change))
  const lettersIn = (name: string) =>
    cluster.world.nodes.flatMap(({ broker }) => broker?.features.queues.look(name, 10) ?? [])

  async function redrive(name = DEAD): Promise<number> {
    const count = lettersIn(name).length
    return (await cluster.run(({ features }) => features.queues.redrive(name, count, new Set()))).redriven
  }

  /** Sends the message up to six times, eight seconds apart. Returns as soon as it is acknowledged, with the number of that attempt. */
  async function attemptsFor(
    topic: string,
    packet: Partial<IPublishPacket> = {},
    connect: Partial<IConnectPacket> = {},
  ): Promise<number> {
    for (let attempt = 1; attempt <= 6; attempt++) {
      const device = await cluster.connect(node, { protocolVersion: 4, clientId: 'device', ...connect })
      device.publish(topic, BAD, packet)
      while (!device.isClosed && device.codes.length === 0) await cluster.pass(0.001)
      if (device.codes.length > 0) return attempt
      await cluster.pass(8)
    }
    return Infinity
  }

  for (const qos of [1, 2] as const)
    it(`is stored as a dead letter before it is acknowledged at QoS ${qos}, and a redrive applies the rules`, async () => {
      await start()
      assert.equal(await attemptsFor('in/a', { qos }), 5)
      node.crash('killed')
      await cluster.pass(20)
      assert.partialDeepStrictEqual(lettersIn(DEAD), [
        { deadLetter: { source: 'mqtt3/refused', reason: 'failed', error: ERROR } },
      ])
      const backend = await cluster.subscribe(node)
      assert.deepEqual([await redrive(), lettersIn(DEAD).length], [0, 1])

      await setRules([{ name: 'parse', filters: ['in/#'], republish: { topic: 'from/${clientId}' } }])
      assert.deepEqual([await redrive(), lettersIn(DEAD).length], [1, 0])
      assert.deepEqual(
        backend.messages.map(({ topic, payload, properties }) => [topic, String(payload), properties]),
        [
          ['in/a', BAD, undefined],
          ['from/device', BAD, undefined],
        ],
      )
      assert.equal(backend.messages[0]?.qos, qos)
    })

  it('keeps a topic that cannot follow the prefix of a queue, also when it is republished', async () => {
    await start()
    const topics = ['in/$ack', 'in/$grown', `in/${'x'.repeat(65_530)}`]
    for (const topic of topics) assert.equal(await attemptsFor(topic), 5)
    await setRules([{ ...FAILING_RULE, filters: ['other'] }])
    const backend = await cluster.subscribe(node)
    assert.equal(await cluster.run(({ features }) => features.queues.republish(DEAD, 3)), 3)
    assert.deepEqual(backend.topics, topics)
  })

  it('is not acknowledged while its dead letter cannot be stored', async () => {
    await start()
    const { deadLetters } = node.broker!.features.queues
    const store = deadLetters.store.bind(deadLetters)
    deadLetters.store = () => Promise.resolve(false)
    assert.equal(await attemptsFor('in/a', { qos: 2 }), Infinity)
    deadLetters.store = store
    assert.deepEqual([await attemptsFor('in/a', { qos: 2 }), lettersIn(DEAD).length], [1, 1])
  })

  it("is kept in its tenant's own queue, which clients cannot read, and returns to that tenant", async () => {
    await start({ users: { acls: [] } })
    await edit(async ({ tenants, users }) => {
      await tenants.put('acme', {}, {})
      return users.put('acme:u', { passwordHash: PASSWORD_HASH, superuser: true }, {})
    })
    await setRules([{ ...FAILING_RULE, tenant: '*' }])
    const user = { username: 'acme:u' }
    assert.equal(await attemptsFor('in/a', {}, user), 5)
    assert.deepEqual([lettersIn(`acme:${DEAD}`).length, lettersIn(DEAD).length], [1, 0])
    assert.deepEqual((await cluster.subscribe(node, `$queue/${DEAD}`, user)).codes, [0x87])

    await setRules([{ name: 'parse', tenant: '*', filters: ['in/#'], republish: { topic: 'by/${user}' } }])
    const backend = await cluster.subscribe(node, '#', user)
    assert.deepEqual([await redrive(`acme:${DEAD}`), backend.topics], [1, ['in/a', 'by/u']])
  })

  it('is not kept if it lacks the delay connector, and its publisher may not write to the target topic', async () => {
    await start({ users: { acls: [] } })
    const acl = ['$delayed/#', 'open'].map(
      topic => ({ permission: 'allow', action: 'publish', topic }) as const,
    )
    await edit(({ users }) => users.put('u', { passwordHash: PASSWORD_HASH, acl }, {}))
    for (const topic of ['secret', 'open']) await attemptsFor(`$delayed/1/${topic}`, {}, { username: 'u' })
    assert.deepEqual(
      lettersIn(DEAD).map(({ publication }) => publication.topic.split('/').at(-1)),
      ['open'],
    )
  })

  it("is kept if it exceeds its queue's maxBytes, on any node", async () => {
    await start({ nodes: 2, queues: [{ ...defaults, name: 'jobs', filters: [], maxBytes: 2000 }] })
    const payload = 'x'.repeat(3000)
    for (node of cluster.world.nodes) assert.equal(await attemptsFor('$queue/jobs/a', { payload }), 5)
    const modern = await cluster.connect(node)
    modern.publish('$queue/jobs/a', payload)
    await cluster.run(({ features }) => features.queues.update('jobs', { maxBytes: 10_000 }))
    assert.deepEqual([modern.codes, await redrive(), lettersIn('jobs').length], [[0x97], 2, 2])
  })

  it('does not apply to MQTT 5, which gets a reason code for a message that a queue cannot store', async () => {
    await start({ nodes: 2, queues: [{ ...defaults, name: 'jobs', filters: [], maxBytes: 2000 }] })
    const modern = await cluster.connect(node)
    modern.publish('$queue/jobs/a', 'x'.repeat(3000), { retain: true })
    modern.publish('$queue/jobs/a/$grown')
    await cluster.pass(0.5)
    assert.deepEqual(modern.codes, [0x97, 0x90])
  })

  it("is kept if it exceeds the delay connector's maxBytes", async () => {
    await start()
    await cluster.apply({ maxBytes: 2000 })
    assert.equal(await attemptsFor('$delayed/1/a', { payload: 'x'.repeat(3000) }), 5)
    await cluster.apply({})
    const backend = await cluster.subscribe(node)
    assert.equal(await redrive(), 1)
    assert.deepEqual(backend.topics, ['a'])
  })
})
