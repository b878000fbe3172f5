import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { SignJWT } from 'jose'
import { runCli } from '../cli/run-cli.ts'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { inProcessNodes, type StartedNode } from '../data-tools/in-process-nodes.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import {
  allow,
  api,
  attempt,
  leaveSession,
  login,
  loginCode,
  mayPublish,
  PASSWORD,
  PERSISTENT,
} from './support.ts'
import { until } from '../support/polling.ts'

describe('auth.bindClientIds', function () {
  this.timeout(120_000)
  const { path, configOf, start } = inProcessNodes()
  const AS_ANN = { clientId: 'ann' }
  let etcd: PrivateEtcd
  let logins = 0
  const SECRET = 'the secret that signs the tokens of this test'
  const join = (id: string, auth: { bindClientIds?: boolean; passwordFile?: undefined } = {}) =>
    start(
      configOf(id, {
        etcd: etcd.url,
        auth: {
          anonymous: true,
          passwordFile: path('passwords'),
          jwt: { secretFile: path('secret') },
          ...auth,
        },
        // A stopped node keeps its sessions.
        sessions: { failoverAfterMs: 600_000, drainTimeoutMs: 0, replicationFactor: 1 },
      }),
    )

  async function writeUsers(...names: string[]): Promise<void> {
    const hash = await hashPassword(PASSWORD, 1)
    await writeFile(
      path('passwords'),
      names.map(name => `${name}:${hash}\n`),
    )
  }

  async function token(
    sub: string | undefined,
    claims = {},
  ): Promise<{ username: string; password: Buffer }> {
    const text = await new SignJWT({ ...(sub !== undefined && { sub }), ...claims })
      .setProtectedHeader({ alg: 'HS256' })
      .sign(Buffer.from(SECRET))
    return { username: `claimed-${++logins}`, password: Buffer.from(text) }
  }

  /** Connects to the session `ann`, and disconnects. */
  async function resume(
    node: StartedNode,
    username: string,
    credentials = {},
    isPresent = true,
  ): Promise<void> {
    const { client, reasonCode, sessionPresent } = await attempt(node, username, {
      ...AS_ANN,
      ...PERSISTENT,
      ...credentials,
    })
    assert.deepEqual([reasonCode, sessionPresent], [0, isPresent])
    await client.disconnect()
  }

  async function drain(node: StartedNode): Promise<void> {
    await until(async () => (await api(node, 'POST', 'drain', {})).status < 300)
    await until(async () => (await api(node, 'GET', 'drain'))['state'] === 'drained')
  }

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())
  beforeEach(async () => {
    await writeUsers('ann', 'bob')
    await writeFile(path('secret'), SECRET)
  })

  it('refuses other users on every node without disturbing the owner, until the session ends', async () => {
    const [a, b] = await Promise.all([join('a'), join('b')])
    const ann = await login(a, 'ann', {
      ...PERSISTENT,
      will: { topic: 'will', payload: Buffer.from('gone') },
    })
    await ann.subscribe('#')
    for (const node of [a, b]) {
      assert.equal(await loginCode(node, 'bob', AS_ANN), 0x85)
      assert.equal(await loginCode(node, '', { ...AS_ANN, ...PERSISTENT }), 0x85)
    }
    await mayPublish(await login(b, 'bob'), 'news')
    assert.deepEqual(await ann.drainPayloads(), ['news'])

    // The other users' claims come before and after the owner's.
    const racing = await Promise.all(
      ['bob', 'ann', ''].map(name => attempt(b, name, { ...AS_ANN, ...PERSISTENT })),
    )
    assert.deepEqual(
      racing.map(({ reasonCode }) => reasonCode),
      [0x85, 0, 0x85],
    )
    assert.equal(racing[1]?.sessionPresent, true)

    assert.equal(await loginCode(b, 'ann'), 0) // a clean session, which ends with its connection
    assert.equal(await loginCode(b, 'bob', AS_ANN), 0)
    await until(async () => (await loginCode(a, 'ann')) === 0)
  })

  it("refuses another user's Clean Start while the session's node is down", async () => {
    const [a, b] = await Promise.all([join('a'), join('b')])
    await leaveSession(a, 'ann', '#')
    await a.stop()
    assert.equal(await loginCode(b, 'bob', AS_ANN), 0x85)
    await join('a')
    await resume(b, 'ann')
  })

  it('keeps an unbound session for its listed user, also through drains', async () => {
    const [a, b] = await Promise.all([join('a', { bindClientIds: false }), join('b')])
    await leaveSession(a, 'ann', '#')
    await drain(a)
    const c = await join('c')
    for (const node of [b, c]) assert.equal(await loginCode(node, 'bob', AS_ANN), 0x85)
    await resume(b, 'ann')
    await drain(b)
    assert.equal(await loginCode(c, 'bob', AS_ANN), 0x85)
    await resume(c, 'ann')
  })

  it('binds an unbound session of a token only once its user name repeats', async () => {
    const old = await join('a', { bindClientIds: false })
    await resume(old, '', await token('ann-1'), false)
    await old.stop()
    const [a, b] = await Promise.all([join('a'), join('b')])
    await resume(b, '', await token('ann-2'))
    await resume(b, '', await token('ann-3'))
    await resume(a, '', await token('ann-4'))
    await resume(b, '', await token('ann-4'))
    for (const node of [a, b])
      assert.equal(await loginCode(node, '', { ...AS_ANN, ...(await token('eve')) }), 0x85)
  })

  describe('an unbound session of a token', () => {
    const TOKENS_ONLY = { passwordFile: undefined }

    /** Leaves the session `ann` with one queued message for each of two subscriptions, and starts two nodes that bind. */
    async function upgrade(sub: string, auth = {}): Promise<[StartedNode, StartedNode]> {
      const old = await join('a', { ...auth, bindClientIds: false })
      const client = await login(old, '', { ...AS_ANN, ...PERSISTENT, ...(await token(sub)) })
      const shop = await login(old, '', { clientId: 'shop' })
      for (const topic of ['orders', 'news']) await client.subscribe(topic, { qos: 1 })
      await client.disconnect()
      for (const topic of ['orders', 'news']) await mayPublish(shop, topic)
      await old.stop()
      return Promise.all([join('a', auth), join('b', auth)])
    }

    async function assertIntact(node: StartedNode, sub: string): Promise<void> {
      const client = await login(node, '', { ...AS_ANN, ...PERSISTENT, ...(await token(sub)) })
      for (const topic of ['orders', 'news']) assert.equal((await client.take('publish')).topic, topic)
    }

    it('is refused to other users if the client id contains its user name', async () => {
      const [a, b] = await upgrade('an', TOKENS_ONLY)
      for (const node of [a, b])
        for (const kind of [{}, PERSISTENT])
          assert.equal(await loginCode(node, '', { ...AS_ANN, ...kind, ...(await token('eve')) }), 0x85)
      await assertIntact(b, 'an')
    })

    it('is refused to an anonymous client', async () => {
      const [a, b] = await upgrade('device', TOKENS_ONLY)
      for (const node of [a, b]) assert.equal(await loginCode(node, '', AS_ANN), 0x85)
      await assertIntact(b, 'device')
    })

    for (const index of [0, 1] as const)
      it(`is not resumed by a listed user on ${index === 0 ? 'its' : 'another'} node, who may replace a deleted one`, async () => {
        const nodes = await upgrade('device')
        await resume(nodes[index], 'bob', {}, false)
      })

    it("gives another token only the messages and subscriptions that this token's ACL allows", async () => {
      const [a, b] = await upgrade('device')
      const eve = await token('eve', { acl: [allow('news')] })
      const client = await login(b, '', { ...AS_ANN, ...PERSISTENT, ...eve })
      const shop = await login(a, '', { clientId: 'shop' })
      for (const topic of ['orders', 'news']) await mayPublish(shop, topic)
      for (let count = 0; count < 2; count++) assert.equal((await client.take('publish')).topic, 'news')
      assert.deepEqual(await client.drainPayloads(), [])
    })
  })

  describe('the session of a token without a subject', () => {
    const nameless = () => token(undefined)
    const pinned = () => token(undefined, { clientid_override: 'ann' })

    async function assertRefused(nodes: readonly StartedNode[], others: readonly object[]): Promise<void> {
      for (const node of nodes)
        for (const other of others) assert.equal(await loginCode(node, '', { ...AS_ANN, ...other }), 0x85)
    }

    it('is refused to named and anonymous clients, also after a restart, until it is released', async () => {
      const first = await join('a')
      await resume(first, '', await nameless(), false)
      await first.stop()
      const [a, b] = await Promise.all([join('a'), join('b')])
      await assertRefused([a, b], [{}, { username: 'bob', password: PASSWORD }, await token('eve')])
      await resume(b, '', await nameless())
      await runCli(['sessions', 'ann', '--release', '--admin', a.adminUrl])
      await resume(a, '', await token('device'))
    })

    it('is refused to other such tokens once a token has pinned its client id', async () => {
      const [a, b] = await Promise.all([join('a'), join('b')])
      await resume(a, '', await nameless(), false)
      await resume(b, '', await pinned())
      await assertRefused([a, b], [{}, await nameless(), await token('eve')])
      await resume(a, '', await pinned())
    })
  })

  it("binds a token's subject, not the user name in CONNECT", async () => {
    const a = await join('a')
    await resume(a, '', await token('device'), false)
    await resume(a, '', await token('device'))
    assert.equal(await loginCode(a, '', { ...AS_ANN, ...(await token('eve')), username: 'device' }), 0x85)
  })

  for (const where of ['its node', 'another node'])
    for (const isRestarted of [false, true])
      describe(`on ${where}${isRestarted ? ', after a restart' : ''}`, () => {
        let owner: StartedNode
        let target: StartedNode

        /** Leaves the session `ann` with one queued message. */
        async function leaveOrder(username: string): Promise<void> {
          owner = await join('a')
          const client = await login(owner, username, { ...AS_ANN, ...PERSISTENT })
          await client.subscribe('orders', { qos: 1 })
          await client.disconnect()
          await mayPublish(await login(owner, '', { clientId: 'shop' }), 'orders')
        }

        async function proceed(): Promise<void> {
          if (isRestarted) {
            await owner.stop()
            owner = await join('a')
          } else await api(owner, 'POST', 'reload', {})
          target = where === 'its node' ? owner : await join('b')
        }

        async function assertBobOwnsOrder(): Promise<void> {
          const client = await login(target, 'bob', { ...AS_ANN, ...PERSISTENT })
          assert.equal(String((await client.take('publish')).payload), 'orders')
          for (const name of ['ann', '']) assert.equal(await loginCode(owner, name, AS_ANN), 0x85)
        }

        it('lets a user take over an anonymous session', async () => {
          await leaveOrder('')
          await proceed()
          await assertBobOwnsOrder()
        })

        it('lets another user take over a released session', async () => {
          await leaveOrder('ann')
          const other = where === 'its node' ? owner : await join('c')
          assert.equal(await loginCode(other, 'bob', AS_ANN), 0x85)
          const { stdout } = await runCli(['sessions', 'ann', '--release', '--admin', other.adminUrl])
          assert.match(stdout, /^released ann \(offline, on a\)/)
          await proceed()
          await assertBobOwnsOrder()
        })

        it("gives a deleted user's client id to another user, without its messages", async () => {
          await leaveOrder('ann')
          await writeUsers('bob')
          await proceed()
          const { client, reasonCode, sessionPresent } = await attempt(target, 'bob', {
            ...AS_ANN,
            ...PERSISTENT,
          })
          assert.deepEqual([reasonCode, sessionPresent, await client.drainPayloads()], [0, false, []])
          assert.equal(await loginCode(owner, '', AS_ANN), 0x85)
        })
      })
})
