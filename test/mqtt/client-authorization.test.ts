import assert from 'node:assert/strict'
import { generate, type IConnectPacket, type IPublishPacket, type Packet } from 'mqtt-packet'
import { limits } from '../../core/limits.ts'
import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { AuthenticationMethod } from '../../core/ports/enhanced-authentication.ts'
import type { AuthorizationAnswer, TopicRequest } from '../../core/ports/topic-authorizer.ts'
import { ClientRules } from '../../src/auth/client-rules.ts'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import type { Session } from '../../src/mqtt/session/session.ts'
import { wantRemotely } from '../support/remote-filters.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const SERVICE_MS = 50
const CACHE_MS = 60_000
const FAILURE = { fault: 'the service is down' }
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } }

describe('an authorization service', () => {
  let harness: MqttHarness
  /** A superuser that subscribes to `#`. */
  let observer: MemoryClient
  let asked: TopicRequest[]
  let answer: (request: TopicRequest) => AuthorizationAnswer

  async function start(policy: AccessPolicy = {}, cacheMs = CACHE_MS, options: Partial<MqttOptions> = {}) {
    harness = new MqttHarness(options)
    asked = []
    answer = ({ topic }) => !topic.includes('secret')
    harness.broker.setAccess({
      credentials: {
        check: ({ username }, done) =>
          done({ type: 'allowed', username, grant: { rules: username === 'root' ? 'any' : undefined } }),
      },
      authorizer: {
        cacheMs,
        authorize(_client, request) {
          asked.push(request)
          return new Promise(resolve => harness.clock.schedule(SERVICE_MS, () => resolve(answer(request))))
        },
      },
      ...policy,
    })
    observer = await harness.connect('observer', { username: 'root' })
    await harness.subscribe(observer, '#', 0)
  }

  beforeEach(() => start())

  const wait = (ms = 10 * SERVICE_MS) => harness.clock.advance(ms)
  const topicsOf = (client: MemoryClient) => client.of('publish').map(({ topic }) => topic)
  const askedTopics = () => asked.map(({ topic }) => topic)
  const codesOf = (client: MemoryClient, cmd: 'puback' | 'pubrec') =>
    client.of(cmd).map(({ reasonCode }) => reasonCode)
  const willOn = (topic: string): Partial<IConnectPacket> => ({ will: { topic, payload: 'gone', qos: 1 } })

  function message(topic: string, fields: Partial<IPublishPacket> = {}): IPublishPacket {
    return { cmd: 'publish', topic, payload: 'x', qos: 0, messageId: 1, dup: false, retain: false, ...fields }
  }

  function subscription(...filters: string[]): Packet {
    return { cmd: 'subscribe', messageId: 1, subscriptions: filters.map(topic => ({ topic, qos: 1 })) }
  }

  /** Sends the packets in one chunk. */
  function send(client: MemoryClient, ...packets: Packet[]): void {
    const options = { protocolVersion: client.version }
    client.sendBytes(Buffer.concat(packets.map(packet => generate(packet, options))))
  }

  async function exchange(client: MemoryClient, ...packets: Packet[]): Promise<void> {
    send(client, ...packets)
    await wait()
  }

  it('is asked about TOPIC for a message or will to $delayed/N/TOPIC', async () => {
    harness.broker.ingress.setDelayConnector('later')
    const client = await harness.connect('c', willOn('$delayed/5/will'))
    await wait()
    await exchange(client, message('$delayed/5/secret', { qos: 1 }))
    assert.deepEqual([askedTopics(), codesOf(client, 'puback')], [['will', 'secret'], [0x87]])
  })

  it('is asked about TOPIC for a will to $delayed/N/TOPIC before the cluster has a delay connector', async () => {
    const client = await harness.connect('a', willOn('$delayed/5/secret'))
    answer = ({ topic }) => topic !== 'secret'
    await wait()
    assert.deepEqual([client.of('connack')[0]?.reasonCode, harness.broker.stats.publishesDenied], [0x87, 1])
  })

  describe('for PUBLISH', () => {
    it('decides each message in order, at every QoS', async () => {
      const client = await harness.connect('c')
      const packets = ([0, 1, 2] as const).flatMap(qos => [
        message(`open/${qos}`, { qos, messageId: 1 + qos }),
        message('secret', { qos, messageId: 11 + qos }),
      ])
      await exchange(client, ...packets)
      assert.deepEqual(topicsOf(observer), ['open/0', 'open/1', 'open/2'])
      assert.deepEqual(
        [codesOf(client, 'puback'), codesOf(client, 'pubrec')],
        [
          [0, 0x87],
          [0, 0x87],
        ],
      )
      const { publishesDenied, publishesReceived, authorizationChecks } = harness.broker.stats
      assert.deepEqual([publishesDenied, publishesReceived, authorizationChecks], [3, 6, 6])
    })

    it('is asked about the topic behind an alias, also after the alias has changed', async () => {
      const client = await harness.connect('c')
      const aliased = (topic: string) => message(topic, { properties: { topicAlias: 1 } })
      await exchange(client, ...['open', '', 'secret', ''].map(aliased))
      assert.deepEqual(askedTopics(), ['open', 'secret'])
      assert.deepEqual(topicsOf(observer), ['open', 'open'])
    })

    it('is not asked about a superuser, or a message that the ACL denies', async () => {
      await start({
        rules: new ClientRules([{ judge: (_c, _a, topic) => topic !== 'local', mayReadSome: () => true }]),
      })
      const client = await harness.connect('c')
      await exchange(observer, message('secret'))
      await exchange(client, message('local', { qos: 1 }))
      assert.deepEqual([asked, topicsOf(observer), codesOf(client, 'puback')], [[], ['secret'], [0x87]])
    })

    it('decides before the onPublish hook, and once for a message that the hook delays', async () => {
      await start({}, 0)
      const hooked: string[] = []
      harness.broker.ingress.hook = {
        metrics: [],
        matches: () => true,
        call(_origin, publication) {
          hooked.push(publication.topic)
          return Promise.resolve(publication)
        },
        whenWillsSettled: () => Promise.resolve(),
      }
      await exchange(await harness.connect('c'), message('secret'), message('open'))
      assert.deepEqual([askedTopics(), hooked, topicsOf(observer)], [['secret', 'open'], ['open'], ['open']])
    })

    it('does not refuse the retransmission of a QoS 2 message', async () => {
      await exchange(await harness.connect('c', PERSISTENT), message('a', { qos: 2 }))
      answer = () => FAILURE
      const client = await harness.connect('c', PERSISTENT)
      await exchange(client, message('a', { qos: 2, dup: true }))
      assert.deepEqual([codesOf(client, 'pubrec'), topicsOf(observer)], [[0], ['a']])
    })

    it('keeps a retransmission with another topic from reaching a peer that has not accepted the message', async () => {
      wantRemotely(harness.remote, 'peer', ['#'])
      const client = await harness.connect('c', PERSISTENT)
      const { publications } = harness.broker.sessions.held.get('c') as Session
      publications.restore([{ packetId: 1, id: { incarnation: 1, number: 1 } }])
      await exchange(client, message('secret', { qos: 2, dup: true }))
      assert.deepEqual(codesOf(client, 'pubrec'), [0])
      await exchange(client, message('a', { qos: 2, dup: true }))
      assert.deepEqual(
        harness.forwarder.forwarded.map(({ topic }) => topic),
        ['a'],
      )
    })
  })

  describe('has a cache that', () => {
    it('separates clients, actions, QoS and RETAIN', async () => {
      answer = ({ action, qos, retain }) => action === 'publish' && qos === 1 && !retain
      const client = await harness.connect('c')
      const packets = [
        message('a', { qos: 1 }),
        message('a', { qos: 1, retain: true }),
        message('a'),
        subscription('a'),
      ]
      await exchange(client, ...packets, ...packets)
      assert.deepEqual(codesOf(client, 'puback'), [0, 0x87, 0, 0x87])
      assert.deepEqual(
        client.of('suback').map(({ granted }) => granted),
        [[0x87], [0x87]],
      )
      assert.deepEqual([asked.length, topicsOf(observer).length], [4, 2])
      await exchange(await harness.connect('other'), message('a'))
      assert.equal(asked.length, 5)
    })

    it('expires', async () => {
      const client = await harness.connect('c')
      await exchange(client, message('a', { qos: 1 }))
      answer = () => false
      await exchange(client, message('a', { qos: 1 }))
      await wait(CACHE_MS)
      await exchange(client, message('a', { qos: 1 }))
      assert.deepEqual(codesOf(client, 'puback'), [0, 0, 0x87])
    })

    it('a reload empties, including an answer that is on its way', async () => {
      const client = await harness.connect('c')
      await exchange(client, message('a'))
      send(client, message('b'))
      harness.broker.setAccess()
      await wait()
      await exchange(client, message('a'), message('b'))
      assert.deepEqual(askedTopics(), ['a', 'b', 'a', 'b'])
    })

    it('is off at cacheMs 0', async () => {
      await start({}, 0)
      await exchange(
        await harness.connect('c'),
        message('a'),
        message('a'),
        subscription('a'),
        subscription('a'),
      )
      assert.deepEqual([asked.length, topicsOf(observer)], [4, ['a', 'a']])
    })

    it('holds neither long topics nor more than its limit', async () => {
      const client = await harness.connect('c')
      const long = 'x'.repeat(limits.aclCacheTopicLengthMax + 1)
      const many = Array.from({ length: limits.aclCacheEntriesMax + 1 }, (_, i) => `t/${i}`)
      send(client, ...[long, long, ...many, 't/1', 't/0'].map(topic => message(topic)))
      await wait(2 * many.length * SERVICE_MS)
      assert.deepEqual(askedTopics(), [long, long, ...many, 't/0'])
      assert.equal(topicsOf(observer).length, many.length + 4)
    })
  })

  describe('for SUBSCRIBE', () => {
    it('decides each filter, and a denied one receives neither live nor retained messages', async () => {
      await exchange(observer, message('secret/kept', { retain: true }))
      const client = await harness.connect('c')
      await exchange(client, subscription('secret/#', 'open/#', '$share/g/secret/+', '$share/g/shared'))
      assert.deepEqual(client.of('suback')[0]?.granted, [0x87, 1, 0x87, 1])
      assert.deepEqual(asked[3], { action: 'subscribe', topic: 'shared', group: 'g', qos: 1, retain: false })
      await exchange(observer, message('secret/a'), message('open/a'), message('shared'))
      assert.deepEqual(topicsOf(client), ['open/a', 'shared'])
      assert.match(harness.warnings[0]?.message ?? '', /authorization service does not allow/)
    })

    it('sees one topic for consuming a queue, in any group, and for reading it as a stream', async () => {
      await start({}, 0)
      await exchange(await harness.connect('c'), subscription('$queue/q/#', '$queue/q@g/a/b', '$stream/q'))
      assert.deepEqual(askedTopics(), ['$queue/q', '$queue/q', '$queue/q'])
    })

    it('answers a packet with more filters than the cache holds', async () => {
      const filters = Array.from({ length: 2 * limits.aclCacheEntriesMax }, (_, i) => `t/${i}`)
      const client = await harness.connect('c')
      send(client, subscription(...filters))
      await wait((filters.length + 1) * SERVICE_MS)
      assert.deepEqual([client.of('suback')[0]?.granted, askedTopics()], [filters.map(() => 1), filters])
    })

    it('announces no route for a filter that waits for its decision', async () => {
      await start({}, CACHE_MS, { subackBarrier: 'settled' })
      const client = await harness.connect('c')
      send(client, message('a'), subscription('secret'))
      await harness.settle()
      assert.equal(harness.local.subscriptionCount, 1)
    })

    it('ends a subscription that the client repeats and that is now denied', async () => {
      await start({}, 0)
      const client = await harness.connect('c')
      await exchange(client, subscription('a'))
      answer = () => false
      send(client, subscription('a'))
      await wait(2 * SERVICE_MS)
      assert.deepEqual(client.of('suback')[1]?.granted, [0x87])
      assert.equal(harness.broker.sessions.held.get('c')?.subscriptions.size, 0)
    })
  })

  describe('is asked again', () => {
    const ROUND_MS = CACHE_MS + 2000

    async function resumeWithBacklog(later: typeof answer): Promise<string[]> {
      await exchange(await harness.connect('c', PERSISTENT), subscription('a/#', 'b'), { cmd: 'disconnect' })
      await exchange(observer, message('a/old', { qos: 1 }), message('b', { qos: 1 }))
      answer = later
      const client = await harness.connect('c', PERSISTENT)
      await wait()
      await exchange(observer, message('a/new'))
      return topicsOf(client)
    }

    it('before a resumed session gets its backlog', async () => {
      assert.deepEqual(await resumeWithBacklog(({ topic }) => topic === 'b'), ['b'])
    })

    it('and takes nothing from a resumed session if it fails', async () => {
      assert.deepEqual(await resumeWithBacklog(() => FAILURE), ['a/old', 'b', 'a/new'])
    })

    it('and does not keep a resumed session waiting if it hangs', async () => {
      await exchange(await harness.connect('c', PERSISTENT), subscription('a'), { cmd: 'disconnect' })
      const authorizer = { cacheMs: CACHE_MS, authorize: () => new Promise<never>(() => undefined) }
      harness.broker.setAccess({ ...harness.broker.access, authorizer })
      const client = await harness.connect('c', PERSISTENT)
      await wait(3000)
      assert.equal(client.of('connack')[0]?.sessionPresent, true)
    })

    it("about an idle client's subscription, which only a denial suspends and only an approval resumes", async () => {
      const client = await harness.connect('c')
      await exchange(client, subscription('a/#'))
      for (const [topic, decision] of [
        ['a/failed', FAILURE],
        ['a/denied', false],
        ['a/failed-again', FAILURE],
        ['a/allowed', true],
      ] as const) {
        answer = () => decision
        await wait(ROUND_MS)
        await exchange(observer, message(topic))
      }
      assert.deepEqual(topicsOf(client), ['a/failed', 'a/allowed'])
    })

    it('at once after a reload, and an allowed SUBSCRIBE ends the suspension', async () => {
      const client = await harness.connect('c')
      await exchange(client, subscription('a/#'))
      answer = () => false
      harness.broker.setAccess()
      await wait(2000)
      await exchange(observer, message('a/denied'))
      answer = () => true
      await exchange(client, { ...subscription('a/#'), subscriptions: [{ topic: 'a/#', qos: 0 }] } as Packet)
      await exchange(observer, message('a/allowed'))
      assert.deepEqual(topicsOf(client), ['a/allowed'])
    })

    it("and a denied member's shared messages go to another member", async () => {
      const denied = await harness.connect('denied', { properties: { receiveMaximum: 1 } })
      await exchange(denied, subscription('$share/g/a'))
      await exchange(observer, ...[1, 2, 3].map(messageId => message('a', { qos: 1, messageId })))
      const other = await harness.connect('other', { username: 'root' })
      await exchange(other, subscription('$share/g/a'))
      answer = () => false
      await wait(ROUND_MS)
      await exchange(observer, message('a', { qos: 1 }))
      assert.deepEqual([topicsOf(denied).length, topicsOf(other).length], [1, 3])
    })

    it('about a will, which a denial discards', async () => {
      const clients = [await harness.connect('a', willOn('kept')), await harness.connect('b', willOn('lost'))]
      await wait()
      answer = ({ topic }) => topic === 'kept' && FAILURE
      await wait(ROUND_MS)
      for (const client of clients) client.vanish()
      await wait()
      assert.deepEqual(topicsOf(observer), ['kept'])
    })

    it("about an offline client's delayed will when it is due, which only a denial discards", async () => {
      for (const topic of ['allowed', 'denied', 'failed']) {
        const will = { topic, payload: 'gone', properties: { willDelayInterval: 5 } }
        const client = await harness.connect(topic, { ...PERSISTENT, will })
        await wait()
        client.vanish()
      }
      answer = ({ topic }) => (topic === 'failed' ? FAILURE : topic === 'allowed')
      await wait(10_000)
      assert.deepEqual(topicsOf(observer), ['allowed', 'failed'])
    })

    it('not about an automatic subscription', async () => {
      await start({}, CACHE_MS, { autoSubscribe: [{ filter: 'secret/${clientid}', qos: 1 }] })
      const client = await harness.connect('c')
      await wait(ROUND_MS)
      await exchange(observer, message('secret/c'))
      assert.deepEqual([asked, topicsOf(client)], [[], ['secret/c']])
    })

    it('at a limited rate, until every client has had its turn', async () => {
      const filters = (id: number) => Array.from({ length: 20 }, (_, i) => `${id}/${i}`)
      for (let id = 0; id < 40; id++) send(await harness.connect(`c${id}`), subscription(...filters(id)))
      await wait(2000)
      asked = []
      harness.broker.setAccess()
      await wait(2000)
      assert.ok(asked.length <= 400, String(asked.length))
      await wait(4000)
      assert.deepEqual([asked.length, new Set(askedTopics()).size], [800, 800])
    })
  })

  describe('that decides deliveries', () => {
    let client: MemoryClient

    beforeEach(async () => {
      const { access } = harness.broker
      harness.broker.setAccess({ ...access, authorizer: { ...access.authorizer!, checksDeliveries: true } })
      client = await harness.connect('c')
    })

    for (const qos of [0, 1] as const) {
      const publishAll = (...topics: string[]) =>
        exchange(observer, ...topics.map((topic, i) => message(topic, { qos, payload: String(i) })))

      it(`withholds a denied topic inside an allowed filter, and asks once per topic, at QoS ${qos}`, async () => {
        await exchange(client, subscription('a/#'))
        await publishAll('a/open', 'a/secret', 'a/open', 'a/secret', 'a/open')
        assert.deepEqual(
          client.of('publish').map(({ payload }) => String(payload)),
          ['0', '2', '4'],
        )
        assert.deepEqual(askedTopics(), ['a/#', 'a/open', 'a/secret'])
      })

      it(`applies a changed answer to the first message after cacheMs, at QoS ${qos}`, async () => {
        await exchange(client, subscription('a/#'))
        await publishAll('a/1')
        answer = ({ topic }) => topic !== 'a/1'
        await wait(CACHE_MS)
        await publishAll('a/1', 'a/2')
        assert.deepEqual(topicsOf(client), ['a/1', 'a/2'])
      })

      it(`keeps its last decisions while it fails, and sends no undecided topic, at QoS ${qos}`, async () => {
        await exchange(client, subscription('a/#'))
        await publishAll('a/open', 'a/secret')
        answer = () => FAILURE
        await wait(CACHE_MS)
        await publishAll('a/open', 'a/secret', 'a/new')
        assert.deepEqual(topicsOf(client), ['a/open', 'a/open'])
        answer = () => true
        await wait(3000)
        assert.deepEqual(topicsOf(client).slice(2), qos === 0 ? [] : ['a/new'])
      })
    }

    it('sends every allowed retained message, however many must be decided', async () => {
      const topics = Array.from({ length: 200 }, (_, i) => `a/${i}`)
      await exchange(observer, ...['a/secret', ...topics].map(topic => message(topic, { retain: true })))
      await exchange(client, subscription('a/#'))
      assert.deepEqual(topicsOf(client).sort(), topics.sort())
    })
  })

  describe('for a will', () => {
    it('decides at CONNECT, and is not needed when the will is due', async () => {
      const clients = [
        await harness.connect('a', willOn('open')),
        await harness.connect('b', willOn('secret')),
      ]
      await wait()
      answer = () => FAILURE
      assert.deepEqual(
        clients.map(client => client.of('connack')[0]?.reasonCode),
        [0, 0x87],
      )
      for (const client of clients) client.vanish()
      await wait()
      assert.deepEqual([topicsOf(observer), harness.broker.stats.publishesDenied], [['open'], 1])
    })

    it('also decides after enhanced authentication, and only drops the will with mqtt.onDeniedWill: drop', async () => {
      const method: AuthenticationMethod = {
        name: 'test',
        begin: () => ({
          step: (_data, done) => done({ type: 'success', username: 'ann', data: undefined }),
        }),
      }
      await start({ methods: [method] }, CACHE_MS, { onDeniedWill: 'drop' })
      const client = await harness.connect('c', {
        ...willOn('secret'),
        properties: { authenticationMethod: 'test' },
      })
      await exchange(client, message('open'))
      client.vanish()
      await wait()
      assert.deepEqual([client.of('connack')[0]?.reasonCode, topicsOf(observer)], [0, ['open']])
    })

    it('does not let the client in if its credentials were revoked during the wait', async () => {
      let isValid = true
      await start({
        credentials: {
          check: ({ username }, done) => done({ type: 'allowed', username, grant: { proof: 1 } }),
          isProofValid: () => isValid,
        },
      })
      const client = await harness.connect('c', { ...willOn('open'), username: 'ann' })
      isValid = false
      await wait()
      assert.equal(client.of('connack')[0]?.reasonCode, 0x87)
    })
  })

  describe('that is slow', () => {
    it('loses no QoS 0 message that is followed by DISCONNECT and a new connection', async () => {
      for (const topic of ['a', 'b']) {
        const client = await harness.connect('c')
        await wait(client.of('connack').length === 0 ? SERVICE_MS + 20 : 0)
        send(client, message(topic), { cmd: 'disconnect' })
        client.vanish()
      }
      await wait()
      assert.deepEqual(topicsOf(observer), ['a', 'b'])
    })

    describe('while a takeover cannot wait any longer', () => {
      /** Their authorization takes twice as long as a takeover waits. */
      const topics = Array.from({ length: 40 }, (_, i) => `reading/${i}`)
      const readings = topics.map(topic => message(topic))

      async function takeOver(
        packets: Packet[],
        connect: Partial<IConnectPacket> = {},
      ): Promise<MemoryClient> {
        const client = await harness.connect('c', { ...PERSISTENT, username: 'ann', ...connect })
        await wait()
        for (const packet of packets) send(client, packet)
        const next = await harness.connect('c', { ...PERSISTENT, username: 'bob' })
        await wait(1100)
        assert.deepEqual([client.isClosed, next.of('connack').length], [true, 1])
        return next
      }

      it('publishes the waiting QoS 0 messages before those of the new connection', async () => {
        const next = await takeOver([...readings, { cmd: 'disconnect' }, message('ignored')], willOn('will'))
        send(next, message('next'))
        await wait(2000)
        assert.deepEqual(topicsOf(observer), [...topics, 'next'])
        assert.equal(harness.broker.stats.detachedInputsDiscarded, 0)
      })

      it('skips denied messages and other packets, but resolves their topic aliases', async () => {
        const properties = { topicAlias: 1 }
        const aliased = [message('aliased', { qos: 2, properties }), message('', { properties })]
        await takeOver([
          ...readings,
          message('secret'),
          subscription('a'),
          message('b', { qos: 1 }),
          ...aliased,
        ])
        await wait(2000)
        assert.deepEqual([topicsOf(observer), harness.local.subscriptionCount], [[...topics, 'aliased'], 1])
      })

      it('keeps the ACL of the old connection’s user', async () => {
        const rules = new ClientRules([
          {
            judge: ({ username }, _action, topic) => !topic.startsWith('own/') || topic === `own/${username}`,
            mayReadSome: () => true,
          },
        ])
        await start({ rules })
        await takeOver([...readings, message('own/bob'), message('own/ann')])
        await wait(2000)
        assert.deepEqual(topicsOf(observer), [...topics, 'own/ann'])
      })

      it('discards the rest after the time limit, and lets the new connection publish', async () => {
        const many = Array.from({ length: limits.detachedInputMs / SERVICE_MS + 50 }, (_, i) =>
          message(`t/${i}`),
        )
        send(await takeOver(many), message('next'))
        await wait(limits.detachedInputMs + 500)
        assert.ok(topicsOf(observer).length < many.length)
        assert.deepEqual(
          [topicsOf(observer).at(-1), harness.broker.stats.detachedInputsDiscarded],
          ['next', 1],
        )
      })

      it('discards the rest if the service fails', async () => {
        answer = ({ topic }) => topic !== topics[30] || FAILURE
        send(await takeOver(readings), message('next'))
        await wait(2000)
        assert.deepEqual(topicsOf(observer), [...topics.slice(0, 30), 'next'])
        assert.equal(harness.broker.stats.detachedInputsDiscarded, 1)
      })
    })

    it('loses no message that follows a CONNECT with a will', async () => {
      const client = harness.open()
      send(client, { cmd: 'connect', protocolVersion: 5, clientId: 'c', ...willOn('will') }, message('a'), {
        cmd: 'disconnect',
      })
      client.vanish()
      await wait()
      assert.deepEqual(topicsOf(observer), ['a'])
    })

    it('does not delay pings or other clients', async () => {
      const client = await harness.connect('c')
      send(client, message('slow'))
      send(client, { cmd: 'pingreq' })
      send(observer, message('fast'))
      await harness.settle()
      assert.deepEqual([client.of('pingresp').length, topicsOf(observer)], [1, ['fast']])
      await wait()
      assert.deepEqual([client.of('pingresp').length, topicsOf(observer)], [1, ['fast', 'slow']])
    })
  })

  describe('that fails', () => {
    beforeEach(() => (answer = () => FAILURE))

    for (const version of [4, 5] as const) {
      for (const packet of [message('a', { qos: 1 }), message('a', { qos: 2 }), subscription('a')]) {
        const what = packet.cmd === 'publish' ? `a QoS ${packet.qos} message` : 'SUBSCRIBE'
        it(`closes a version ${version} connection without acknowledging ${what}`, async () => {
          const client = await harness.connect('c', {}, version)
          await exchange(client, packet)
          assert.deepEqual(
            client.received.map(({ cmd }) => cmd),
            version === 5 ? ['connack', 'disconnect'] : ['connack'],
          )
          assert.deepEqual(
            [client.isClosed, topicsOf(observer), harness.local.subscriptionCount],
            [true, [], 1],
          )
          assert.equal(harness.broker.stats.authorizationFailures, 1)
        })
      }
    }

    it('refuses a CONNECT with a will as busy', async () => {
      const client = await harness.connect('c', willOn('a'))
      await wait()
      assert.deepEqual([client.of('connack')[0]?.reasonCode, topicsOf(observer)], [0x89, []])
    })

    it('causes the will to be published, unless the client has sent DISCONNECT', async () => {
      answer = ({ topic }) => topic.startsWith('will') || FAILURE
      await exchange(await harness.connect('a', willOn('will/a')), message('x'))
      await exchange(await harness.connect('b', willOn('will/b')), message('x'), { cmd: 'disconnect' })
      assert.deepEqual(topicsOf(observer), ['will/a'])
    })
  })
})
