import assert from 'node:assert/strict'
import { DirectoryCache } from '../../coordination/directory/directory-cache.ts'
import { limits } from '../../core/limits.ts'
import type { DirectoryChange } from '../../core/ports/directory.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { login, PERSISTENT } from '../directory/support.ts'
import type { RawClient } from '../support/raw-client.ts'
import { addNamespaces, publish, SECTIONS } from './support.ts'

describe("a tenant's share of the cluster's limits", () => {
  const { configOf, start } = inProcessNodes()

  for (const [limit, kind, record, batchSize] of [
    ['roles', 'roles', { acl: [] }, 1],
    ['users', 'users', {}, 1000],
    ['bytes', 'users', { clientIds: ['x'.repeat(16_000)] }, 1],
  ] as const)
    it(`leaves ${limit} in the directory for the others, and never blocks a revocation`, () => {
      const cache = new DirectoryCache()
      const write = (...changes: DirectoryChange[]): void => {
        cache.assertFits(changes)
        const sequence = cache.sequence + 1
        cache.advance({ id: 'id', sequence, nonce: `${sequence}`, parent: cache.head?.nonce ?? '', changes })
      }
      write({ kind: 'tenants', name: 'acme', record: {} }, { kind: 'tenants', name: 'beta', record: {} })
      write({ kind: 'users', name: 'acme:u', record: {} })
      let count = 0
      assert.throws(() => {
        while (count <= 100_000)
          write(...Array.from({ length: batchSize }, () => ({ kind, name: `acme:${count++}`, record })))
      }, /tenant acme has reached its share/)
      for (const name of ['beta:new', 'new']) write({ kind, name, record })
      write({ kind: 'users', name: 'acme:u', record: { disabled: true } })
      write({ kind, name: 'acme:0' })
    })

  describe('of announced filters', () => {
    const { interestPatternsMax } = limits
    beforeEach(() => Object.assign(limits, { interestPatternsMax: 20 }))
    afterEach(() => Object.assign(limits, { interestPatternsMax }))

    const subscribe = async (client: RawClient, filter: string): Promise<unknown> =>
      (await client.subscribe(filter)).granted[0]

    for (const [kind, filterOf, share] of [
      ['wildcard filters', (i: number) => `t/${i}/#`, 16],
      ['shared subscriptions', (i: number) => `$share/g${i}/t`, 8],
    ] as const)
      it(`refuses only the tenant's new ${kind}, until it removes some`, async () => {
        const node = await start(configOf('a', { auth: SECTIONS.auth }))
        await addNamespaces(node)
        const first = await login(node, 'acme:u', { clientId: 'first', ...PERSISTENT })
        for (let i = 0; i <= share; i++)
          assert.equal(await subscribe(first, filterOf(i)), i < share ? 0 : 0x97)
        await first.disconnect()
        for (const user of ['beta:u', 'u'])
          assert.equal(await subscribe(await login(node, user), filterOf(0)), 0)
        const second = await login(node, 'acme:u', { clientId: 'second' })
        assert.equal(await subscribe(second, filterOf(share)), 0x97)
        for (const filter of ['exact', filterOf(0)]) assert.equal(await subscribe(second, filter), 0)
        // Clean Start removes the first session's subscriptions.
        await login(node, 'acme:u', { clientId: 'first' })
        assert.equal(await subscribe(second, filterOf(share)), 0)
      })
  })

  for (const retained of [{ messagesMax: 20 }, { bytesMax: 200_000 }])
    it(`leaves part of retained.${Object.keys(retained).join()} for the others`, async () => {
      const node = await start(configOf('a', { auth: SECTIONS.auth, retained }))
      await addNamespaces(node)
      const payload = 'x'.repeat(10_000)
      const acme = await login(node, 'acme:u')
      for (let i = 0; i < 25; i++) await publish(acme, `t/${i}`, payload, true)
      for (const user of ['beta:u', 'u']) {
        const other = await login(node, user)
        await publish(other, 't', payload, true)
        await other.subscribe('t')
        assert.equal((await other.take('publish')).retain, true)
      }
      assert.equal(await publish(acme, 'new', payload, true), 0x97)
      assert.equal(await publish(acme, 't/0', payload, true), 0)
      for (let i = 0; i < 5; i++) await publish(acme, `t/${i}`, '', true)
      assert.equal(await publish(acme, 'new', payload, true), 0)
    })
})
