import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import type { AccessRules, CredentialSource } from '../../core/ports/access-policy.ts'
import { connectorQueue } from '../../core/queues/connector-queue.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { connectorSchema } from '../../src/connectors/types/connector-types.ts'
import { NodeMessaging } from '../../src/embedding/node-messaging.ts'
import { greeting } from '../../src/mqtt/bridges/link-protocol.ts'
import { publicationOf } from '../../src/mqtt/in-process/messages.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { sources, type PublishSource } from '../../src/mqtt/publish-origin.ts'
import { LINK_PROPERTY } from '../../src/mqtt/wire/properties.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { Stage } from '../sim/support/queue-stage.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { MemoryClient } from './support/memory-stream.ts'
import { defaultOptions, MqttHarness } from './support/mqtt-harness.ts'

interface Message {
  readonly topic: string
  readonly payload: Buffer
  readonly qos: 1
  readonly retain: boolean
  readonly properties?: { readonly payloadFormatIndicator?: boolean; readonly contentType?: string }
}

function rulesOf(mayWrite: (topic: string, username: string | undefined) => boolean): AccessRules {
  const reading = { mayRead: () => true, mayReadSome: () => true, maySubscribe: () => true }
  return {
    rightsOf: ({ username }) => ({ ...reading, mayWrite: topic => mayWrite(topic, username) }),
    restoreAcl: () => undefined,
  }
}

const credentials: CredentialSource = { check: ({ username }, done) => done({ type: 'allowed', username }) }

let lastClient = 0

async function connect(
  stage: Stage,
  broker: BrokerNode,
  packet: Partial<IConnectPacket> = {},
): Promise<MemoryClient> {
  const { protocolVersion = 5 } = packet
  const client = new MemoryClient(protocolVersion)
  broker.accept(client.stream)
  client.send({ cmd: 'connect', clientId: `c${++lastClient}`, keepalive: 0, protocolVersion, ...packet })
  await stage.pass(0.1)
  return client
}

describe('PublishIngress', function () {
  this.timeout(120_000)
  const stage = new Stage(1, 1)
  let broker: BrokerNode
  let routed: string[] = []

  before(async () => {
    await stage.boot()
    broker = stage.world.nodes[0]!.broker!
    const link = {
      name: 'far',
      type: 'link',
      urls: ['mqtt://127.0.0.1'],
      filters: ['far/#'],
      username: 'near',
      acceptUser: 'far',
    }
    await stage.declare(connectorQueue(connectorSchema.parse(link)))
    await stage.declare({ name: 'jobs' })
    broker.mqtt.setAccess({ credentials, rules: rulesOf(topic => topic !== 'secret') })
    broker.mqtt.publications.publish(brokerMessage('limited/old', 'x', 1, true))
    const { limits } = broker.mqtt.retained
    limits.isWithinLimits = topic => !topic.startsWith('limited/')
    limits.exceedsCapacity = topic => topic === 'short'
    const publish = broker.parts.router.publish.bind(broker.parts.router)
    broker.parts.router.publish = (publication, acceptance) => {
      routed.push(publication.topic)
      publish(publication, acceptance)
    }
  })

  async function settled<T>(promise: Promise<T>): Promise<T> {
    return (await Promise.all([promise, stage.pass(0.1)]))[0]
  }

  async function overMqtt(message: Message, packet: Partial<IConnectPacket>): Promise<boolean> {
    const client = await connect(stage, broker, packet)
    assert.equal(client.isClosed, false)
    client.send({ cmd: 'publish', messageId: 1, dup: false, ...message })
    await stage.pass(0.1)
    return client.of('puback').some(({ reasonCode = 0 }) => reasonCode === 0)
  }

  const waitingAs = (source: PublishSource) => async (message: Message) =>
    (await settled(broker.mqtt.publications.publishAndWait(publicationOf(message, 0), { source }))) ===
    undefined

  /** Each resolves to false if the publisher is told of a failure. */
  const publishers = {
    client: message => overMqtt(message, {}),
    mqtt3: message => overMqtt(message, { protocolVersion: 4 }),
    link: message => {
      const userProperties = { [LINK_PROPERTY]: greeting('far', 'sim') }
      return overMqtt(message, { username: 'far', properties: { userProperties } })
    },
    will: async will => {
      const client = await connect(stage, broker, { will })
      client.vanish()
      return true
    },
    failedNodeWill: async message => {
      const will = {
        publication: publicationOf(message, 0),
        delaySeconds: 0,
        messageExpirySeconds: undefined,
      }
      await settled(
        broker.mqtt.sessions.wills.publisher.publishStored(
          { ...will, identity: { username: 'alice' } },
          Infinity,
          Infinity,
        ),
      )
      return true
    },
    admin: async message => (await settled(broker.messages.publish(message))) === 'accepted',
    embedded: message => {
      const ports = { clock: stage.world.clock, random: new SeededRandom(1), logger: silentLogger }
      const node = new NodeMessaging(broker.mqtt, { ...ports, ready: Promise.resolve() })
      return settled(
        node.publish(message).then(
          () => true,
          () => false,
        ),
      )
    },
    bridge: async message =>
      (await settled(broker.mqtt.publications.open(sources.bridge).publish(publicationOf(message, 0)))) ===
      undefined,
    republish: waitingAs(sources.republish),
    transfer: waitingAs(sources.transfer),
  } satisfies Record<string, (message: Message) => Promise<boolean>>

  type Name = keyof typeof publishers
  const all = Object.keys(publishers) as Name[]
  const unanswered: Name[] = ['will', 'failedNodeWill']
  const queues: Name[] = ['republish', 'transfer']
  const unrefusable: Name[] = ['will', 'failedNodeWill', 'transfer']

  const checks: readonly (readonly [title: string, message: Partial<Message>, publishedBy: Name[]])[] = [
    ['a valid message', {}, all],
    ['a message to a queue', { topic: '$queue/jobs/a' }, all],
    ['a wildcard in the topic', { topic: 'a/+' }, ['transfer']],
    ['a topic below $SYS', { topic: '$SYS/forged' }, ['transfer']],
    ['too many topic levels', { topic: 'a/'.repeat(200) }, ['failedNodeWill', ...queues]],
    ['a line break in the topic', { topic: 'a\n' }, ['failedNodeWill', ...queues]],
    [
      'a control character in a property',
      { properties: { contentType: 'a\tb' } },
      ['mqtt3', 'admin', 'failedNodeWill', ...queues],
    ],
    [
      'an oversized payload',
      { payload: Buffer.alloc(2 ** 21) },
      ['bridge', 'link', 'failedNodeWill', ...queues],
    ],
    // MQTT 3 and the admin API cannot declare a payload format.
    [
      'invalid UTF-8',
      { payload: Buffer.of(255), properties: { payloadFormatIndicator: true } },
      ['mqtt3', 'admin', 'transfer'],
    ],
    ['a topic that the ACL denies', { topic: 'secret' }, ['admin', 'embedded', 'bridge', ...queues]],
    ['an acknowledgement topic', { topic: '$queue/jobs/$ack' }, ['transfer']],
    ['the queue of a connector', { topic: '$queue/far/a' }, ['transfer']],
    ['an unknown queue', { topic: '$queue/none/a' }, unanswered],
    ['a new retained topic beyond the limit', { topic: 'limited/new', retain: true }, unrefusable],
    ['a retained update beyond the limit', { topic: 'limited/old', retain: true }, unrefusable],
    ['a retained message on a full node', { topic: 'short', retain: true }, unrefusable],
  ]

  for (const [title, fields, expected] of checks)
    it(`applies the checks of every source to ${title}`, async () => {
      const message: Message = { topic: 't', payload: Buffer.from('x'), qos: 1, retain: false, ...fields }
      const publishedBy = new Set<Name>()
      for (const name of all) {
        routed = []
        const isAcknowledged = await publishers[name](message)
        // Only routing finds that a queue is unknown. All other checks keep a message from the router.
        if (message.topic === '$queue/none/a' ? isAcknowledged : routed.includes(message.topic))
          publishedBy.add(name)
      }
      assert.deepEqual(publishedBy, new Set(expected))
    })

  for (const name of ['admin', 'will', 'republish', 'transfer'] as const)
    it(`delays the outcome of the source ${name} for a slow subscriber, and while the node is suspended`, async () => {
      const harness = new MqttHarness()
      const subscriber = await harness.connect('slow')
      await harness.subscribe(subscriber, 't')
      let doneCount = 0
      for (let i = 0; i <= defaultOptions.queueMessagesMax; i++)
        void harness.broker.publications
          .publishAndWait(brokerMessage('t', 'x', 1, false), { source: sources[name] })
          .then(() => doneCount++)
      await harness.settle()
      assert.equal(doneCount, defaultOptions.queueMessagesMax)
      harness.ownership.mayAct = false
      subscriber.vanish()
      await harness.settle()
      assert.equal(doneCount, defaultOptions.queueMessagesMax)
      harness.ownership.mayAct = true
      harness.broker.sessions.setSuspended(false)
      await harness.settle()
      assert.equal(doneCount, defaultOptions.queueMessagesMax + 1)
    })

  it('applies the current ACL to the wills of a failed node', async () => {
    const cluster = new Stage(1, 2)
    await cluster.boot()
    const [survivor, failing] = cluster.world.nodes.map(node => node.broker) as [BrokerNode, BrokerNode]
    failing.mqtt.setAccess({ credentials })
    const watcher = await connect(cluster, survivor)
    watcher.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] })
    for (const username of ['allowed', 'revoked'])
      await connect(cluster, failing, { username, will: { topic: username, payload: 'offline', qos: 1 } })
    cluster.world.nodes[1]?.loseMachine()
    survivor.mqtt.setAccess({ rules: rulesOf((_, username) => username === 'allowed') })
    await cluster.pass(40)
    const topics = watcher.of('publish').map(({ topic }) => topic)
    assert.deepEqual(topics.sort(), ['allowed'])
  })
})
