import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import type { SessionPageView, SubscribersView } from '../../src/schemas/admin/sessions.ts'
import type { RetainedPageView } from '../../src/schemas/admin/messages.ts'
import { runCli } from '../cli/run-cli.ts'
import { until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

const OPERATOR = 'the-token-of-the-operator'
const VIEWER = 'the-token-of-the-viewer'
const EXPIRY = { sessionExpiryInterval: 3600 }

describe('operator tasks on two nodes with etcd', function () {
  this.timeout(120_000)
  let mesh: RealMesh

  before(async () => {
    const admin = { port: 0, token: OPERATOR, viewers: [`wall=${VIEWER}`] }
    const config = { ...strictBarrier, admin, sessions: { replicationFactor: 1 } }
    mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], config })
  })
  after(() => mesh.close())

  async function api<View>(method: string, path: string, { node = 0, token = OPERATOR } = {}): Promise<View> {
    const headers = { authorization: `Bearer ${token}` }
    return (await (
      await fetch(`${mesh.node(node).adminUrl}/api/v1/${path}`, { method, headers })
    ).json()) as View
  }
  const codeOf = async (...request: Parameters<typeof api>) =>
    (await api<{ error?: { code: string } }>(...request)).error?.code

  async function cli(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runCli([
      ...args,
      '--admin',
      mesh.node(0).adminUrl,
      '--token',
      OPERATOR,
    ])
    assert.equal(code, 0, stderr)
    return stdout
  }

  async function connect(node: number, clientId: string, options: Partial<IConnectPacket> = {}) {
    const client = await RawClient.open(Number(mesh.node(node).mqttAddress.split(':').at(-1)), 5)
    const { sessionPresent, reasonCode } = await client.connect({
      clientId,
      clean: false,
      properties: EXPIRY,
      ...options,
    })
    assert.equal(reasonCode, 0)
    return Object.assign(client, { sessionPresent })
  }

  it('deletes the session of a client on another node, and publishes its delayed will', async () => {
    const watcher = await connect(0, 'watcher')
    await watcher.subscribe('wills')
    const will = { topic: 'wills', payload: Buffer.from('bye'), properties: { willDelayInterval: 3000 } }
    const client = await connect(1, '..', { will })
    await client.subscribe('x')
    assert.match(
      await cli('sessions', '..', '--delete', '--dry-run'),
      /^would delete .*connected, on node-1\) with 1 subscription/,
    )
    await client.settle()
    assert.equal(await codeOf('DELETE', 'session?clientId=..'), undefined)
    assert.partialDeepStrictEqual(await client.closed(), [{ cmd: 'disconnect', reasonCode: 0x98 }])
    assert.equal(String((await watcher.take('publish')).payload), 'bye')
    assert.equal(await codeOf('DELETE', 'session?clientId=..'), 'SESSION_UNKNOWN')
    assert.equal((await connect(0, '..')).sessionPresent, false)
  })

  it('removes one subscription of a connected client', async () => {
    const client = await connect(1, 'reader')
    for (const filter of ['u/kept', '$share/g/u/+']) await client.subscribe(filter, { qos: 1 })
    const path = `session/subscriptions?clientId=reader&filter=${encodeURIComponent('$share/g/u/+')}`
    assert.equal(await codeOf('DELETE', `${path}&dryRun=true`), undefined)
    assert.match(await cli('sessions', 'reader', '--unsubscribe', '$share/g/u/+'), /^unsubscribed reader/)
    assert.equal(await codeOf('DELETE', path), 'SUBSCRIPTION_UNKNOWN')
    for (const topic of ['u/other', 'u/kept']) await client.publishThrough(topic, topic, { qos: 1 })
    assert.deepEqual(await client.drainPayloads(), ['u/kept'])
  })

  it('lists the subscribers of a topic on all nodes, page by page', async () => {
    for (const [index, filter] of ['s/1', 's/+', '$share/g/s/#', 's/#', 's/2'].entries()) {
      const client = await connect(index % 2, `s${index}`)
      await client.subscribe(filter, { qos: 1 })
      if (index === 1) await client.disconnect()
    }
    const found: string[] = []
    for (let next: string | null = ''; next !== null;) {
      const page: SubscribersView = await api(
        'GET',
        `subscribers?topic=s/1&limit=2${next && `&next=${next}`}`,
      )
      assert.ok(page.subscribers.length <= 2)
      found.push(...page.subscribers.map(({ clientId, nodeId }) => `${clientId}@${nodeId}`))
      next = page.next
    }
    assert.deepEqual(found.sort(), ['s0@node-0', 's1@node-1', 's2@node-0', 's3@node-1'])
    assert.match(await cli('subscribers', 's/1'), /^s1 +node-1 +s\/\+ +1 +offline$/m)
  })

  it('finds clients by user and by address', async () => {
    for (const node of [0, 1]) await connect(node, `ann${node}`, { username: 'ann' })
    assert.match(await cli('sessions', '--user', 'ann'), /^2 sessions of all nodes[^]*ann1 .* node-1 +ann$/m)
    for (const [address, count] of [
      ['127.0.0.1', 2],
      ['127.1.2.3/8', 2],
      ['127.0.0.2', 0],
      ['::1/128', 0],
    ] as const) {
      const { sessions } = await api<SessionPageView>(
        'GET',
        `sessions?all=true&prefix=ann&address=${address}`,
      )
      assert.equal(sessions.length, count, address)
    }
  })

  it('shows a connection and its will, whose contents a viewer does not see', async () => {
    const will = {
      topic: 'w',
      payload: Buffer.from('secret'),
      properties: { userProperties: { k: 'secret' } },
    }
    await connect(1, 'shown', {
      keepalive: 450,
      will,
      properties: { receiveMaximum: 7, maximumPacketSize: 5000 },
    })
    assert.match(
      await cli('sessions', 'shown'),
      /MQTT 5\.0[^]*keep-alive +450s\n +in-flight limit +7\n +maximum packet size +5000[^]*k=secret\n +payload +secret/,
    )
    const seen = await api('GET', 'session?clientId=shown', { node: 1, token: VIEWER })
    assert.partialDeepStrictEqual(seen, { will: { topic: 'w', bytes: 6 } })
    assert.doesNotMatch(JSON.stringify(seen), /secret/)
  })

  it('deletes a retained subtree of several batches on all nodes', async () => {
    const topics = ['r/kept', ...Array.from({ length: 1200 }, (_, index) => `r/old/${index}`)]
    await Promise.all(
      topics.map(topic => mesh.node(0).publish({ topic, payload: 'on', qos: 1, retain: true })),
    )
    assert.equal(
      await cli('retained', 'delete', 'r/old/+', '--dry-run'),
      'would delete 1200 retained messages\n',
    )
    const { next } = await api<RetainedPageView>('GET', 'retained?limit=100')
    assert.partialDeepStrictEqual(await api('DELETE', `retained?filter=other/%23&next=${next}`), { count: 0 })
    assert.equal(await cli('retained', 'delete', 'r/old/+'), 'deleted 1200 retained messages\n')
    assert.match(await cli('retained', 'r/#'), /^TOPIC.*\nr\/kept .*\n$/)
    assert.match(await cli('retained', 'show', 'r/kept'), /\n\non\n$/)
    await until(
      async () => (await api<RetainedPageView>('GET', 'retained', { node: 1 })).messages.length === 1,
    )
  })

  it('refuses bad input, and changes by a viewer', async () => {
    for (const [method, path, code] of [
      ['DELETE', 'retained', 'BAD_REQUEST'],
      ['DELETE', 'retained?topic=a&filter=%23', 'BAD_REQUEST'],
      ['DELETE', 'retained?filter=%23&dryrun=true', 'BAD_REQUEST'],
      ['DELETE', 'retained?filter=%23/a', 'TOPIC_INVALID'],
      ['DELETE', 'retained?topic=%23', 'TOPIC_INVALID'],
      ['DELETE', 'retained?filter=%23&next=x', 'PAGE_UNKNOWN'],
      ['DELETE', 'session?clientId=%00orders', 'BAD_REQUEST'],
      ['DELETE', 'session/subscriptions?clientId=reader', 'BAD_REQUEST'],
      ['GET', 'subscribers?topic=%23', 'TOPIC_INVALID'],
      ['GET', 'subscribers?topic=a&next=x', 'PAGE_UNKNOWN'],
      ['GET', 'sessions?all=true&next=node-1:x', 'PAGE_UNKNOWN'],
      ['GET', 'sessions?all=true&address=127.0.0.1/99', 'BAD_REQUEST'],
      ['GET', 'log-level', 'LOG_LEVEL_FIXED'],
    ] as const)
      assert.equal(await codeOf(method, path), code, path)
    assert.equal(await codeOf('DELETE', 'session?clientId=reader', { token: VIEWER }), 'FORBIDDEN')
  })

  it('names an offline owner, and durably changes sessions that it has restored from disk', async () => {
    for (const clientId of ['d0', 'd1', 'd2']) {
      const client = await connect(1, clientId)
      await client.subscribe('d', { qos: 1 })
      await client.disconnect()
    }
    await mesh.node(1).stop()
    assert.equal(await codeOf('DELETE', 'session?clientId=d0'), 'MEMBER_SILENT')
    assert.partialDeepStrictEqual(await api('GET', 'subscribers?topic=d'), { unresponsive: ['node-1'] })
    await mesh.startAgain(1)
    for (const path of ['session?clientId=d0', 'session/subscriptions?clientId=d1&filter=d'])
      assert.equal(await codeOf('DELETE', path, { node: 1 }), undefined)
    await mesh.node(1).stop()
    await mesh.startAgain(1)
    const { sessions } = await api<SessionPageView>('GET', 'sessions?prefix=d', { node: 1 })
    assert.deepEqual(sessions.map(({ clientId, subscriptions }) => `${clientId}:${subscriptions}`).sort(), [
      'd1:0',
      'd2:1',
    ])
  })
})
