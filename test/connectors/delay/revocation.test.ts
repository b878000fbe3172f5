import assert from 'node:assert/strict'
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'
import type {
  AuthorizationAnswer,
  RequestingClient,
  TopicRequest,
} from '../../../core/ports/topic-authorizer.ts'
import type { Publication } from '../../../core/publication.ts'
import { TokenKey } from '../../../core/token-key.ts'
import { DelayWorld } from './delay-world.ts'

describe("Revoking a publisher's access", function () {
  this.timeout(60_000)
  let delay: DelayWorld

  beforeEach(async () => (delay = await DelayWorld.start({}, { nodes: 3 })))
  afterEach(() => assert.deepEqual(delay.world.uncaughtErrors, []))

  function setAccess(policy: AccessPolicy): void {
    for (const { broker } of delay.world.nodes) broker?.setAccess(policy)
  }

  describe('by withdrawing a JWT key', () => {
    /** A client's user name stands for the key of its token. */
    function trust(...keys: string[]): void {
      setAccess({
        credentials: {
          check: ({ username }, done) =>
            done({ type: 'allowed', username, grant: { proof: username && new TokenKey(username) } }),
          isProofValid: username => keys.includes(username),
        },
        tokenKeys: { revision: () => keys.join(), isWithdrawn: key => Promise.resolve(!keys.includes(key)) },
      })
    }

    beforeEach(() => trust('old', 'new'))

    it('makes its delayed messages dead letters at once, and a redrive has them published on time', async () => {
      const [node] = delay.others
      const subscriber = await delay.subscribe(node)
      const properties = { userProperties: { a: 'b' } }
      ;(await delay.connect(node, { username: 'old' })).publish('$delayed/30/old', 'x', {
        qos: 2,
        properties,
      })
      ;(await delay.connect(node, { username: 'new' })).publish('$delayed/5/new')
      await delay.pass(1)
      trust('new')
      await delay.pass(10)
      assert.deepEqual([subscriber.topics, delay.status.queue.deadLetters], [['new'], 1])
      assert.match(delay.logged('is no longer trusted; unless').join(), /later\.dead-letters/)

      await Promise.all([
        node.broker?.features.queues.redrive('later.dead-letters', 1, new Set(['later'])),
        delay.pass(10),
      ])
      assert.deepEqual([subscriber.topics, delay.status.queue.messages], [['new'], 1])
      await delay.pass(10)
      assert.deepEqual([subscriber.topics, subscriber.messages[1]?.qos], [['new', 'old'], 2])
      assert.equal(JSON.stringify(subscriber.messages[1]?.properties), JSON.stringify(properties))
    })

    it('stops a message that is due a moment later, and the message of a will', async () => {
      const [node] = delay.others
      const subscriber = await delay.subscribe(node)
      const will = { topic: '$delayed/1/will', payload: 'x', qos: 1 } as const
      const client = await delay.connect(node, { username: 'old', will })
      client.publish('$delayed/1/message')
      client.drop()
      await delay.pass(0.99)
      trust('new')
      await delay.pass(10)
      assert.deepEqual([subscriber.topics, delay.status.queue.deadLetters], [[], 2])
    })

    it('stops the delayed will that the leader publishes for a failed node', async () => {
      const [node] = delay.others.filter(({ nodeId }) => nodeId !== 'node-0')
      const subscriber = await delay.subscribe(delay.world.node('node-0'))
      for (const username of ['old', 'new']) {
        const will = { topic: username, payload: 'x', properties: { willDelayInterval: 20 } }
        await delay.connect(node!, { username, will, properties: { sessionExpiryInterval: 600 } })
      }
      node!.shouldRestart = false
      node!.crash('with its clients')
      trust('new')
      await delay.pass(90)
      assert.deepEqual(subscriber.topics, ['new'])
    })
  })

  describe('in the authorization service', () => {
    const ALLOW = (): Promise<AuthorizationAnswer> => Promise.resolve(true)
    let answer: (client: RequestingClient, request: TopicRequest) => Promise<AuthorizationAnswer>

    beforeEach(() => {
      answer = ALLOW
      setAccess({
        credentials: {
          check: ({ username }, done) =>
            done({ type: 'allowed', username, grant: { rules: username === 'root' ? 'any' : undefined } }),
        },
        authorizer: { cacheMs: 60_000, authorize: (client, request) => answer(client, request) },
      })
    })

    it('discards only the delayed messages that it denies when they are due, and keeps the order', async () => {
      const [node] = delay.others
      const subscriber = await delay.subscribe(node, '#', { username: 'root' })
      const publisher = await delay.connect(node, { username: 'u' })
      for (const topic of ['hangs', 'slow', 'denied', 'failed', 'allowed'])
        publisher.publish(`$delayed/2/${topic}`)
      await delay.pass(0.1)
      subscriber.publish('$delayed/2/superuser')
      await delay.pass(1.5)
      answer = async (_client, { topic }) => {
        if (topic === 'hangs' || topic === 'slow')
          await new Promise<void>(resolve =>
            delay.world.clock.schedule(topic === 'slow' ? 500 : 60_000, resolve),
          )
        return topic === 'failed' ? { fault: 'the service is down' } : topic === 'slow' || topic === 'allowed'
      }
      await delay.pass(5)
      assert.deepEqual(subscriber.topics, ['hangs', 'slow', 'failed', 'allowed', 'superuser'])
      assert.equal(delay.status.queue.expired, 1)
    })

    it('repeats the request that it allowed, even if a hook has changed the message', async () => {
      const [node] = delay.others
      const subscriber = await delay.subscribe(node, '#', { username: 'root' })
      node.broker!.mqtt.ingress.hook = {
        metrics: [],
        whenWillsSettled: () => Promise.resolve(),
        matches: () => true,
        call: (_origin, message: Publication) => Promise.resolve({ ...message, topic: 'hooked' }),
      }
      const asked: unknown[] = []
      answer = ({ clientId, username, remote }, request) => {
        asked.push({ clientId, username, remote, ...request })
        return Promise.resolve(request.topic === 'sent')
      }
      ;(await delay.connect(node, { username: 'u' })).publish('$delayed/1/sent', 'x', {
        qos: 2,
        retain: true,
      })
      await delay.pass(2)
      assert.deepEqual([subscriber.topics, asked], [['hooked'], [asked[0], asked[0]]])
    })
  })

  it('by removing it from the password file discards its delayed messages', async () => {
    const policyOf = (...names: string[]): AccessPolicy => ({
      fileNames: {
        logins: new Map([['auth.passwordFile', new Map(names.map(name => [name, 'hash']))]]),
        acl: undefined,
      },
      credentials: { check: ({ username }, done) => done({ type: 'allowed', username }) },
    })
    setAccess(policyOf('kept', 'removed'))
    const [node] = delay.others
    const subscriber = await delay.subscribe(node)
    for (const username of ['kept', 'removed', 'from-another-source'])
      (await delay.connect(node, { username })).publish(`$delayed/2/${username}`)
    setAccess(policyOf('kept'))
    await delay.pass(3)
    assert.deepEqual(subscriber.topics, ['kept', 'from-another-source'])
  })
})
