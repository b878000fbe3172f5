import assert from 'node:assert/strict'
import type { QueueOptions } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { connectorQueue } from '../../../core/queues/connector-queue.ts'
import { editDirectory, type DirectoryEdit } from '../../../sim/world/directory-admin.ts'
import { PASSWORD_HASH } from '../../../sim/world/sim-users.ts'
import { rulesSchema } from '../../../src/rules/pipeline/rule-schema.ts'
import { compileRules } from '../../../src/rules/pipeline/rule-set.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { defaults } from '../../sim/support/queue-stage.ts'
import { delayConnector, DelayWorld } from './delay-world.ts'

describe('A message to $delayed/N/TOPIC', function () {
  this.timeout(60_000)
  let delay: DelayWorld

  afterEach(() => assert.deepEqual(delay.world.uncaughtErrors, []))

  /** Starts two nodes, and connects a publisher and a subscriber to the one that does not own the connector. */
  async function start(keys: object = {}, mode: 'gossip' | 'etcd' = 'gossip') {
    delay = await DelayWorld.start(keys, { nodes: 2, mode })
    const [node] = delay.others
    const subscriber = await delay.subscribe(node)
    return { node, subscriber, publisher: await delay.connect(node, { clientId: 'p' }) }
  }

  for (const mode of ['gossip', 'etcd'] as const)
    it(`is published when it is due, with its QoS and properties, in ${mode} mode`, async () => {
      const { publisher, subscriber } = await start({}, mode)
      const startMs = delay.world.clock.wallNow()
      const unixTime = Math.ceil(startMs / 1000) + 3
      const properties = {
        contentType: 'text',
        userProperties: { 'grapevine-delayed': '{"topic":"forged"}' },
      }
      publisher.publish(`$delayed/${unixTime}/unix`)
      publisher.publish('$delayed/2/two/$ack', 'x', { qos: 2, properties })
      publisher.publish('$delayed/1/one', 'first', { qos: 0 })
      publisher.publish('$delayed/1/one', 'second')
      publisher.publish('$delayed/0/now')
      await delay.pass(5)
      assert.deepEqual(
        subscriber.messages.map(({ topic, payload, qos }) => `${topic} ${String(payload)} ${qos}`),
        ['now x 1', 'one first 0', 'one second 1', 'two/$ack x 2', 'unix x 1'],
      )
      const dueMs = [startMs, startMs + 1000, startMs + 1000, startMs + 2000, unixTime * 1000]
      const lateness = subscriber.messages.map(({ atMs }, index) => atMs - (dueMs[index] as number))
      assert.ok(
        lateness.every(ms => ms >= 0 && ms < 50),
        lateness.join(),
      )
      assert.equal(JSON.stringify(subscriber.messages[3]?.properties), JSON.stringify(properties))
      assert.deepEqual([delay.status.queue.messages, delay.status.queue.done], [0, 5])
    })

  it('is retained only when it is due, expires while it waits, and does not count as lag', async () => {
    const { node, publisher, subscriber } = await start()
    publisher.publish('$delayed/3/kept', 'x', { retain: true, properties: { messageExpiryInterval: 60 } })
    publisher.publish('$delayed/3/expired', 'x', { properties: { messageExpiryInterval: 2 } })
    await delay.pass(1)
    assert.deepEqual((await delay.subscribe(node, 'kept')).topics, [])
    assert.equal(delay.status.queue.oldestMs, undefined)
    await delay.pass(2)
    assert.deepEqual((await delay.subscribe(node, 'kept')).topics, ['kept'])
    assert.deepEqual([subscriber.topics, delay.status.queue.expired], [['kept'], 1])
    assert.equal(subscriber.messages[0]?.properties?.messageExpiryInterval, 57)
  })

  it('frees its place when it expires, long before it is due', async () => {
    const { publisher, subscriber } = await start({ messagesMax: 1 })
    publisher.publish('$delayed/3600/stale', 'x', { properties: { messageExpiryInterval: 2 } })
    await delay.pass(3)
    publisher.publish('$delayed/1/live')
    await delay.pass(2)
    assert.deepEqual([subscriber.topics, delay.status.queue.expired], [['live'], 1])
  })

  it('is stored once if it is retransmitted at QoS 2', async () => {
    const { publisher, subscriber } = await start()
    for (const dup of [false, true]) publisher.publish('$delayed/1/a', 'x', { qos: 2, messageId: 1, dup })
    await delay.pass(2)
    assert.deepEqual([publisher.codes, subscriber.topics], [[0, 0], ['a']])
  })

  it('is refused with 0x90 Topic Name invalid and logged if the delay or the topic is bad', async () => {
    const { node, publisher, subscriber } = await start()
    const tooLate = Math.ceil(delay.world.clock.wallNow() / 1000) + 4_294_970
    const bad = [
      'x/a',
      '-1/a',
      '1.5/a',
      '/a',
      '5',
      '5/',
      '4294968/a',
      `${tooLate}/a`,
      '1/$SYS/a',
      '1/$delayed/1/a',
    ]
    for (const rest of [...bad, `1/${'a'.repeat(65_500)}`, '4294967/a']) publisher.publish(`$delayed/${rest}`)
    await delay.pass(2)
    assert.deepEqual(publisher.codes, [...bad.map(() => 0x90), 0x90, 0])
    assert.deepEqual([subscriber.topics, delay.status.queue.messages], [[], 1])
    assert.match(delay.logged('was refused: expected $delayed/N/TOPIC').join(), /\$delayed\/x\/a/)
    assert.deepEqual(delay.logged('may not publish'), [])

    const spy = await delay.subscribe(node, '$delayed+/later/#')
    publisher.publish('$delayed+/later')
    await delay.pass(1)
    assert.deepEqual([spy.codes.includes(2), delay.status.queue.messages], [false, 1])
  })

  it('is refused at CONNECT as a will if the delay or the topic is bad', async () => {
    const { node } = await start()
    const codeFor = async (rest: string, protocolVersion: 4 | 5 = 5) => {
      const will = { topic: `$delayed/${rest}`, payload: 'x' }
      return (await delay.connect(node, { protocolVersion, will })).connackCode
    }
    for (const bad of ['x/a', '5', '4294968/a', '1/$SYS/a']) assert.equal(await codeFor(bad), 0x90, bad)
    assert.notEqual(await codeFor('x/a', 4), 0)
    assert.equal(await codeFor('5/a'), 0)
  })

  it('counts towards a limit that the metrics show', async () => {
    const { publisher } = await start({ messagesMax: 7 })
    publisher.publish('$delayed/60/a')
    await delay.pass(0.1)
    const metrics = delay.owner.broker?.features.connectors.metrics() ?? []
    const read = (name: string) => {
      const metric = metrics.find(one => one.name === `connector_${name}`)
      return metric && 'read' in metric && metric.read()
    }
    assert.deepEqual([read('backlog_messages'), read('backlog_messages_max')], [1, 7])
  })

  for (const limit of [{ messagesMax: 2 }, { maxBytes: 2000 }])
    it(`is refused with 0x97 Quota exceeded, or else dropped and counted, beyond ${Object.keys(limit).join()}`, async () => {
      const { node, publisher, subscriber } = await start(limit)
      const mqtt3 = await delay.connect(node, { protocolVersion: 4 })
      const local = await delay.connect(delay.owner)
      const payload = 'x'.repeat(600)
      for (const topic of ['a', 'b', 'refused']) publisher.publish(`$delayed/4/${topic}`, payload)
      await delay.pass(0.1)
      local.publish('$delayed/4/refused', payload, { retain: true })
      mqtt3.publish('$delayed/4/refused', payload)
      local.publish('$delayed/4/dropped', payload, { qos: 0 })
      await delay.pass(1)
      assert.deepEqual([publisher.codes, local.codes, delay.status.queue.dropped], [[0, 0, 0x97], [0x97], 1])
      assert.deepEqual([mqtt3.codes, mqtt3.isClosed], [[], true])
      assert.equal(delay.logged('was refused: the delay connector is full').length, 2)
      assert.equal(delay.logged('delayed messages were dropped').length, 1)

      assert.equal(await delay.apply({}), 'updated')
      publisher.publish('$delayed/2/c', payload)
      await delay.pass(3)
      assert.deepEqual(subscriber.topics, ['a', 'b', 'c'])
    })

  it('is stored beyond the limits if it is a will, or was acknowledged while the owner was down', async () => {
    const { node, publisher, subscriber } = await start({ messagesMax: 1, maxBytes: 1024 })
    const { owner } = delay
    const payload = 'x'.repeat(600)
    publisher.publish('$delayed/40/first', payload)
    const device = await delay.connect(node, { will: { topic: '$delayed/5/will', payload, qos: 1 } })
    device.drop()
    await delay.pass(1)
    owner.shouldRestart = false
    owner.crash('killed')
    await delay.pass(15)
    publisher.publish('$delayed/15/spooled', payload)
    await delay.pass(1)
    assert.deepEqual(publisher.codes, [0, 0])
    owner.boot()
    await delay.pass(25)
    assert.deepEqual([subscriber.topics, delay.status.queue.dropped], [['will', 'spooled', 'first'], 0])
  })

  it('can be cancelled by a filter, and is discarded if its publisher is banned', async () => {
    const { node, publisher, subscriber } = await start()
    for (const topic of ['a/1', 'b', 'a/2']) publisher.publish(`$delayed/5/${topic}`)
    ;(await delay.connect(node, { clientId: 'rogue' })).publish('$delayed/5/banned')
    await delay.pass(0.1)
    assert.equal(
      await delay.run(({ features }) => features.connectors.cancel('later', 'a/+'), delay.owner),
      2,
    )
    await delay.run(({ features }) => features.bans.ban({ by: 'client', value: 'rogue', untilMs: undefined }))
    await delay.pass(3)
    assert.deepEqual([subscriber.topics, delay.status.queue.expired], [['b'], 3])
  })

  it('cannot be forged by a dead letter of a queue that names the connector', async () => {
    const { node, publisher, subscriber } = await start()
    const jobs = { ...defaults, name: 'jobs', deadLetters: 'later' }
    await delay.run(({ features }) => features.queues.declare(jobs))
    await delay.world.subscribe('consumer', node.nodeId, '$queue/jobs', {
      answer: () => ({ reasonCode: 0x99, delayMs: 0 }),
    })
    const header = JSON.stringify({ dueMs: 0, topic: 'forged', qos: 1, retain: false, clientId: '' })
    publisher.publish('$queue/jobs/a', 'x', {
      properties: { userProperties: { 'grapevine-delayed': header } },
    })
    await delay.pass(1)
    assert.deepEqual([subscriber.topics, delay.status.queue.deadLetters], [[], 1])
  })

  it('is refused once the only delay connector is deleted', async () => {
    const { publisher } = await start()
    assert.match(JSON.stringify(await delay.apply({ name: 'second' })), /only one connector of type delay/)
    publisher.publish('$delayed/60/a')
    await delay.run(({ features }) => features.queues.delete('later'))
    publisher.publish('$delayed/60/b')
    await delay.pass(0.1)
    assert.deepEqual(publisher.codes, [0, 0x90])
  })

  it('stays with the existing delay connector if a starting node configures another', async () => {
    const queues: QueueOptions[] = []
    delay = await DelayWorld.start({}, { nodes: 2, queues })
    const [node] = delay.others
    node.crash('to change its configuration')
    queues.push(connectorQueue(delayConnector({ name: 'another' })))
    node.boot()
    await delay.pass(20)
    assert.deepEqual(
      node.broker?.features.queues.declared().map(({ name }) => name),
      ['later'],
    )
    assert.equal(delay.logged('only one connector of type delay').length, 1)
  })

  describe('with users and tenants', () => {
    const ACME = { username: 'acme:u' }
    const BETA = { username: 'beta:u' }

    const edit = (change: DirectoryEdit) => delay.run(() => editDirectory(delay.world.node('node-0'), change))
    const createTenant = (name: string) =>
      edit(async ({ tenants, users }) => {
        await tenants.put(name, {}, {})
        return users.put(`${name}:u`, { passwordHash: PASSWORD_HASH, superuser: true }, {})
      })

    async function startWithUsers(keys: object = {}) {
      const options = { nodes: 2, users: { acls: [] } }
      delay = new DelayWorld(
        await ClusterWorld.start(1, options, world => (world.compileRules = compileRules)),
      )
      await delay.apply(keys)
      await createTenant('acme')
      return delay.others[0]
    }

    it('needs permission for TOPIC, also as a will', async () => {
      const node = await startWithUsers()
      const acl = ['ok/#', '$delayed/#'].map(topic => ({ permission: 'allow', action: 'all', topic }))
      const putUser = (rules: typeof acl) =>
        edit(({ users }) => users.put('acme:device', { passwordHash: PASSWORD_HASH, acl: rules }, {}))
      await putUser(acl)
      const subscriber = await delay.subscribe(node, '#', ACME)
      const device = (topic: string) =>
        delay.connect(node, { username: 'acme:device', will: { topic, payload: 'x', qos: 1 } })
      assert.equal((await device('$delayed/1/secret/will')).connackCode, 0x87)
      const denied = await delay.connect(node, { username: 'acme:device' })
      denied.publish('$delayed/1/secret')
      await delay.pass(0.1)
      denied.drop()
      await putUser(acl.slice(0, 1))
      const allowed = await device('$delayed/2/ok/will')
      allowed.publish('$delayed/1/ok/a')
      await putUser(acl.slice(0, 1).flatMap(rule => [rule, rule]))
      allowed.drop()
      await delay.pass(1.5)
      assert.deepEqual([denied.codes, allowed.codes, subscriber.topics], [[0x87], [0], ['ok/a']])
      await delay.pass(1)
      assert.deepEqual(subscriber.topics, ['ok/a', 'ok/will'])
    })

    it('is discarded if its user has been deleted, replaced or disabled, or has lost the permission', async () => {
      const node = await startWithUsers()
      const subscriber = await delay.subscribe(node, '#', ACME)
      const record = {
        passwordHash: PASSWORD_HASH,
        acl: [{ permission: 'allow', action: 'all', topic: '#' }],
      }
      const put = (name: string, fields = {}) =>
        edit(({ users }) => users.put(`acme:${name}`, { ...record, ...fields }, {}))
      const names = ['kept', 'deleted', 'replaced', 'disabled', 'denied']
      for (const name of names) await put(name)
      for (const name of names)
        (await delay.connect(node, { username: `acme:${name}` })).publish(`$delayed/15/${name}`)
      for (const name of ['deleted', 'replaced']) await edit(({ users }) => users.delete(`acme:${name}`, {}))
      await put('replaced')
      await put('disabled', { disabled: true })
      await put('denied', { acl: [] })
      await delay.pass(15)
      assert.deepEqual([subscriber.topics, delay.status.queue.expired], [['kept'], 4])
    })

    it('is denied by a rule that names $delayed, also as a will, but not by a rule for all other topics', async () => {
      const node = await startWithUsers()
      const subscriber = await delay.subscribe(node, '#', ACME)
      const acl = [
        { permission: 'deny', action: 'publish', topic: '$delayed/+/ok/now' },
        { permission: 'allow', action: 'all', topic: 'ok/#' },
        { permission: 'deny', action: 'all', topic: '#' },
      ]
      await edit(({ users }) => users.put('acme:device', { passwordHash: PASSWORD_HASH, acl }, {}))
      const will = { topic: '$delayed/1/ok/now', payload: 'x', qos: 1 } as const
      assert.equal((await delay.connect(node, { username: 'acme:device', will })).connackCode, 0x87)
      const device = await delay.connect(node, { username: 'acme:device' })
      for (const topic of ['ok/now', '$delayed/1/ok/now', '$delayed/1/ok/later']) device.publish(topic)
      await delay.pass(0.1)
      device.drop()
      await delay.pass(2)
      assert.deepEqual(device.codes, [0, 0x87, 0])
      assert.deepEqual(subscriber.topics, ['ok/now', 'ok/later'])
    })

    it('passes the hook and the rules under TOPIC when it arrives, and its copies wait too', async () => {
      const node = await startWithUsers()
      const seen: string[] = []
      node.broker!.mqtt.ingress.hook = {
        metrics: [],
        whenWillsSettled: () => Promise.resolve(),
        matches: topic => topic.endsWith('acme/in'),
        call(_origin, message: Publication) {
          seen.push(message.topic)
          return Promise.resolve({ ...message, topic: `${message.topic}/hooked` })
        },
      }
      const rules = rulesSchema.parse([
        { name: 'no', tenant: '*', filters: ['no'], reject: 'not-authorized' },
        { name: 'copy', tenant: '*', filters: ['in/hooked'], republish: { topic: 'copy' } },
      ])
      await delay.run(({ features }) => features.rules!.apply(rules))
      const client = await delay.subscribe(node, '#', ACME)
      for (const topic of ['in', 'no']) client.publish(`$delayed/2/${topic}`)
      await delay.pass(1)
      assert.deepEqual([seen, client.codes.slice(1), client.topics], [['$tenant/acme/in'], [0, 0x87], []])
      await delay.pass(2)
      assert.deepEqual([seen.length, client.topics], [1, ['in/hooked', 'copy']])
    })

    it('is refused by a full connector also if the rules leave only a copy of it', async () => {
      const node = await startWithUsers({ messagesMax: 1 })
      const rules = rulesSchema.parse([
        { name: 'copy', tenant: '*', filters: ['in'], republish: { topic: 'copy' } },
        { name: 'drop', tenant: '*', filters: ['in'], drop: true },
      ])
      await delay.run(({ features }) => features.rules!.apply(rules))
      const client = await delay.subscribe(node, '#', ACME)
      for (const qos of [2, 1, 2] as const) {
        client.publish('$delayed/2/in', 'x', { qos })
        await delay.pass(0.1)
      }
      await delay.pass(3)
      assert.deepEqual([client.codes.slice(1), client.topics], [[0, 0x97, 0x97], ['copy']])
    })

    it("leaves room for other tenants although a tenant's wills exceed the limit", async () => {
      const node = await startWithUsers({ messagesMax: 10 })
      await createTenant('beta')
      const will = { topic: '$delayed/60/will', payload: 'x', qos: 1 } as const
      for (let count = 0; count < 12; count++) (await delay.connect(node, { ...ACME, will })).drop()
      const [acme, beta] = [await delay.connect(node, ACME), await delay.connect(node, BETA)]
      for (const client of [acme, beta]) client.publish('$delayed/60/a')
      await delay.pass(0.1)
      assert.deepEqual([acme.codes, beta.codes, delay.status.queue.messages], [[0x97], [0], 13])
    })

    it("stays in its tenant, which cannot take all the room, and does not reach a deleted tenant's successor", async () => {
      const node = await startWithUsers({ messagesMax: 5 })
      await createTenant('beta')
      const [acme, beta] = [await delay.connect(node, ACME), await delay.subscribe(node, '#', BETA)]
      for (let count = 0; count < 5; count++) {
        acme.publish('$delayed/16/acme')
        await delay.pass(0.1)
      }
      beta.publish('$delayed/16/beta')
      await edit(({ tenants }) => tenants.delete('acme', {}))
      assert.deepEqual([acme.codes, delay.status.queue.messages], [[0, 0, 0, 0, 0x97], 1])
      await delay.pass(10)
      await createTenant('acme')
      const successor = await delay.subscribe(node, '#', ACME)
      await delay.pass(4)
      assert.deepEqual([successor.codes, successor.topics, beta.topics], [[2], [], ['beta']])
    })
  })
})
