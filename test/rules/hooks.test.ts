import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { IConnectPacket } from 'mqtt-packet'
import {
  createNode,
  parseConfig,
  type GrapevineNode,
  type Hooks,
  type HookServices,
  type NodeConfigInput,
  type PublishResult,
} from '../../src/grapevine.ts'
import { RawClient } from '../support/raw-client.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { codeBlock } from '../pipeline/code-block.ts'

const publishFilters = ['raw/#']
const never = (): Promise<never> => new Promise(() => {})

describe('hooks', function () {
  this.timeout(120_000)
  let directory: string
  let node: GrapevineNode

  const start = async (hooks: Hooks | undefined, config: NodeConfigInput = {}): Promise<void> => {
    const listen = { host: '127.0.0.1', port: 0 }
    const base = { node: { dataDir: join(directory, 'data') }, mqtt: listen, mesh: listen, admin: listen }
    const parsed = parseConfig({
      ...base,
      auth: { anonymous: true },
      hooks: { timeoutMs: 60_000 },
      ...config,
    })
    node = await createNode(parsed, { logger: silentLogger, ...(hooks && { hooks }) })
    await node.whenReady()
  }
  const open = (version: 4 | 5 = 5) => RawClient.open(Number(node.mqttAddress.split(':')[1]), version)
  const connect = async (clientId: string, options: Partial<IConnectPacket> = {}, version: 4 | 5 = 5) => {
    const client = await open(version)
    await client.connect({ clientId, ...options })
    return client
  }
  const reasonOf = async (client: RawClient, topic: string, payload: string | Buffer = 'x') => {
    client.publish(topic, payload, { qos: 1, messageId: 1 })
    return (await client.expect('puback')).reasonCode ?? 0
  }
  /** Returns a function that waits for the next `count` messages, as `TOPIC PAYLOAD`. */
  const subscribe = async () => {
    const arrivals = new EventEmitter()
    const lines: string[] = []
    await node.subscribe(
      '#',
      ({ topic, payload }) => void arrivals.emit('line', lines.push(`${topic} ${String(payload)}`)),
      { qos: 0 },
    )
    return async (count: number) => {
      while (lines.length < count) await once(arrivals, 'line')
      return lines.splice(0, count)
    }
  }
  /** Starts a node whose hook waits for the test. Returns a function that yields the resolver of the next call. */
  const startManual = async (hooks: Hooks = {}) => {
    const calls = new EventEmitter()
    const resolvers: ((result?: PublishResult) => void)[] = []
    await start({
      ...hooks,
      publishFilters,
      onPublish: () => new Promise(resolve => calls.emit('call', resolvers.push(resolve))),
    })
    return async () => {
      if (resolvers.length === 0) await once(calls, 'call')
      return resolvers.shift()!
    }
  }

  beforeEach(async () => void (directory = await mkdtemp(join(tmpdir(), 'grapevine-hooks-'))))
  afterEach(async () => {
    await (node as GrapevineNode | undefined)?.stop()
    await rm(directory, { recursive: true })
  })

  it('run from the documented TypeScript file, before the rules', async () => {
    const file = join(directory, 'hooks.mts')
    await writeFile(file, codeBlock('docs/use/HOOKS.md', 'ts', 'onPublish'))
    await start(undefined, {
      hooks: { file },
      rules: [{ name: 'r', filters: ['telemetry/#'], rewrite: 'v2/${topic}' }],
    })
    const [next, oven] = [await subscribe(), await connect('oven')]
    assert.equal(await reasonOf(oven, 'raw/1', 'long'), 0x99)
    assert.equal(await reasonOf(oven, 'raw/1', Buffer.from([0, 215])), 0)
    assert.deepEqual(await next(1), ['v2/telemetry/oven {"celsius":21.5}'])
    assert.partialDeepStrictEqual(await (await fetch(`${node.adminUrl}/api/v1/explain?topic=raw/1`)).json(), {
      hook: true,
    })
  })

  it('keep 1,000 messages of each publisher in order despite varying delays', async () => {
    const later = async (turns: number): Promise<undefined> => {
      for (let turn = 0; turn < turns; turn++) await nextTurn()
    }
    await start({
      publishFilters,
      onPublish: ({ payload }) => (Number(payload) % 5 === 0 ? undefined : later((Number(payload) * 7) % 4)),
    })
    const [next, client] = [await subscribe(), await connect('c')]
    const messages = Array.from({ length: 1000 }, (_, at) => ({
      topic: at % 7 === 0 ? 'plain' : 'raw/a',
      payload: String(at),
      qos: (at % 3) as 0 | 1 | 2,
    }))
    const expected = messages.map(({ topic, payload }) => `${topic} ${payload}`)
    for (const [at, { topic, payload, qos }] of messages.entries())
      client.publish(topic, payload, { qos, messageId: at + 1 })
    assert.deepEqual(await next(1000), expected)
    await Promise.all(messages.map(message => node.publish(message)))
    assert.deepEqual(await next(1000), expected)
  })

  it('answer pings and serve others during a call, and publish QoS 0 after a DISCONNECT', async () => {
    const nextCall = await startManual()
    const [next, slow] = [await subscribe(), await connect('slow')]
    slow.publish('raw/a', '1')
    const finish = await nextCall()
    await slow.settle()
    assert.equal(await reasonOf(await connect('other'), 'plain'), 0)
    const left = slow.disconnect()
    finish()
    await left
    assert.deepEqual(await next(2), ['plain x', 'raw/a 1'])
  })

  it('discard a QoS 1 result after a takeover, check the ACL again, and skip a QoS 2 duplicate', async () => {
    let isAllowed = true
    const nextCall = await startManual({ authorize: () => isAllowed })
    const [next, first] = [await subscribe(), await connect('c')]
    first.publish('raw/a', 'stale', { qos: 1, messageId: 1 })
    const finishStale = await nextCall()
    const second = await connect('c')
    finishStale()
    for (const dup of [false, true]) {
      second.publish('raw/a', 'once', { qos: 2, messageId: 2, dup })
      if (!dup) (await nextCall())()
      await second.expect('pubrec')
    }
    const reason = reasonOf(second, 'raw/a')
    const finish = await nextCall()
    isAllowed = false
    node.reauthorize()
    finish()
    assert.equal(await reason, 0x87)
    await node.publish({ topic: 'end', payload: '' })
    assert.deepEqual(await next(2), ['raw/a once', 'end '])
  })

  it('publish a will before the messages of its returning client, and before the node stops', async () => {
    const nextCall = await startManual()
    const next = await subscribe()
    const will = { topic: 'raw/status', payload: 'offline', qos: 1, retain: true } as const
    await (await connect('c', { will })).drop()
    const finishWill = await nextCall()
    const returning = connect('c', { will })
    void returning.then(client => client.publish('raw/status', 'online'))
    void nextCall().then(finish => finish())
    await (await connect('bystander')).settle()
    finishWill()
    const client = await returning
    assert.deepEqual(await next(2), ['raw/status offline', 'raw/status online'])
    const stopped = node.stop()
    const finishLast = await nextCall()
    await client.closed()
    finishLast({ payload: 'stopped' })
    await stopped
    await start({})
    assert.deepEqual(await (await subscribe())(1), ['raw/status stopped'])
  })

  for (const onFailure of ['reject', 'allow'] as const)
    it(`apply onFailure: ${onFailure} to errors, invalid results and timeouts`, async () => {
      const invalid = [
        null,
        'text',
        { topic: 'a/#' },
        { topic: '$SYS/a' },
        { payload: 1 },
        { reject: 'nope' },
        { qos: 0 },
      ]
      const failures = [
        () => assert.fail('thrown'),
        () => Promise.reject(new Error('no')),
        ...invalid.map(result => () => result),
      ]
      const onPublish: Hooks['onPublish'] = ({ payload }) =>
        (failures[Number(payload)] ?? never)() as PublishResult
      const authenticate: Hooks['authenticate'] = ({ clientId }) => clientId !== 'slow' || never()
      await start({ publishFilters, onPublish, authenticate }, { hooks: { timeoutMs: 20, onFailure } })
      const client = await connect('c')
      for (const at of failures.keys())
        assert.equal(await reasonOf(client, 'raw/a', String(at)), onFailure === 'allow' ? 0 : 0x83)
      assert.equal(await reasonOf(client, 'raw/a'), onFailure === 'allow' ? 0 : 0x97)
      assert.equal(
        node
          .metrics()
          .find(({ name }) => name === 'hook_errors_total')
          ?.read(),
        failures.length,
      )
      await assert.rejects((await open()).connect({ clientId: 'slow' }), /closed while waiting for connack/)
      if (onFailure === 'allow') return
      const legacy = await connect('legacy', {}, 4)
      legacy.publish('raw/a', 'x', { qos: 1, messageId: 1 })
      assert.deepEqual(await legacy.closed(), [])
      await assert.rejects(node.publish({ topic: 'raw/a', payload: 'x' }), /too slow/)
    })

  it('get events and properties, and publish without calling themselves', async () => {
    const seen: unknown[] = []
    let publish: HookServices['publish']
    await start({
      publishFilters,
      start: services => (publish = services.publish)({ topic: 'raw/started', payload: '1', retain: true }),
      stop: () => seen.push('stop'),
      events: { 'client.connected': ({ clientId }) => seen.push(clientId) },
      async onPublish({ properties }, { source }) {
        seen.push(properties)
        await publish({ topic: 'raw/again', payload: source, qos: 1 })
        return { drop: true }
      },
    })
    const next = await subscribe()
    const properties = { correlationData: Buffer.from([255]), userProperties: { a: ['1', '2'], b: '3' } }
    await connect('c')
    await node.publish({ topic: 'raw/a', payload: '', properties })
    const request = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: '{"topic":"raw/a","payload":""}',
    }
    await fetch(`${node.adminUrl}/api/v1/publish`, request)
    assert.deepEqual(await next(3), ['raw/started 1', 'raw/again embedded', 'raw/again admin'])
    await node.stop()
    assert.deepEqual(seen, ['c', properties, {}, 'stop'])
  })

  it("see a tenant's unprefixed topic, and cannot leave the tenant", async () => {
    await start({ publishFilters, onPublish: ({ topic }, { tenant }) => ({ topic: `${tenant}/${topic}` }) })
    const published = new Promise(resolve => node.on('message.published', ({ topic }) => resolve(topic)))
    await node.publish({ topic: '$tenant/acme/raw/a', payload: '' })
    assert.equal(await published, '$tenant/acme/acme/raw/a')
  })

  it('cannot move a root message into a tenant', async () => {
    await start({ publishFilters, onPublish: ({ payload }) => ({ topic: String(payload) }) })
    await node.publish({ topic: 'raw/a', payload: 'root' })
    for (const payload of ['$tenant/acme/a', '$queue/acme:q/a'])
      await assert.rejects(node.publish({ topic: 'raw/a', payload }), /onPublish hook failed/)
  })

  it('keep the node from starting if they are invalid', async () => {
    for (const [hooks, message] of [
      [{ authorise: () => false }, /unknown key authorise/],
      [{ onPublish: () => undefined }, /go together/],
      [{ events: { connect: () => {} } }, /events.connect/],
      [{ start: () => Promise.reject(new Error('no database')) }, /start failed: no database/],
    ] as const)
      await assert.rejects(start(hooks as Hooks), { code: 'CONFIG_INVALID', message })
    await assert.rejects(start(undefined, { hooks: { file: join(directory, 'absent.js') } }), /cannot load/)
  })
})
