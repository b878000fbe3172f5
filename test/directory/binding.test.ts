import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { api, attempt, leaveSession, login, loginCode, mayPublish, PASSWORD, PERSISTENT } from './support.ts'
import { until } from '../support/polling.ts'

describe('auth.bindClientIds', function () {
  this.timeout(120_000)
  const { path, configOf, start } = inProcessNodes()
  const AS_ANN = { clientId: 'ann' }
  let etcd: PrivateEtcd
  const join = (id: string, bindClientIds = true) =>
    start(
      configOf(id, {
        etcd: etcd.url,
        auth: { anonymous: true, passwordFile: path('passwords'), bindClientIds },
      }),
    )

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())
  beforeEach(async () => {
    const hash = await hashPassword(PASSWORD, 1)
    await writeFile(path('passwords'), `ann:${hash}\nbob:${hash}\n`)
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

  it('binds an older session at its next CONNECT, and keeps the binding through a drain', async () => {
    const [a, b] = await Promise.all([join('a', false), join('b')])
    const drain = async (node: typeof a): Promise<void> => {
      await until(async () => (await api(node, 'POST', 'drain', {})).status < 300)
      await until(async () => (await api(node, 'GET', 'drain'))['state'] === 'drained')
    }
    await leaveSession(a, 'ann', '#')
    await drain(a)
    assert.equal(await loginCode(b, 'bob', { ...AS_ANN, ...PERSISTENT }), 0)
    const c = await join('c')
    assert.equal(await loginCode(c, 'ann'), 0x85)
    await drain(b)
    assert.equal(await loginCode(c, 'ann'), 0x85)
    assert.equal((await attempt(c, 'bob', { ...AS_ANN, ...PERSISTENT })).sessionPresent, true)
  })
})
