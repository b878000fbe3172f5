import assert from 'node:assert/strict'
import type { BansView } from '../../../src/schemas/admin/bans.ts'
import { inProcessNodes } from '../../data-tools/in-process-nodes.ts'
import { adminRequest, resume, tryResume } from '../../data-tools/sample-data.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../../support/private-etcd.ts'
import { eventually } from '../../support/polling.ts'

describe('bans after etcd comes back empty', function () {
  this.timeout(120_000)
  const { configOf, start } = inProcessNodes()
  let server: PrivateEtcd
  before(async () => void (server = await startPrivateEtcd()))
  after(() => server.close())

  it('are written again by a running node, and apply on a node that starts later', async () => {
    const a = await start(configOf('a', { etcd: server.url }))
    for (const value of ['banned', 'pardoned']) await adminRequest(a, 'POST', 'bans', { by: 'client', value })
    await adminRequest(a, 'DELETE', 'bans?by=client&value=pardoned')
    await server.kill()
    await server.restartEmpty()
    await resume(a, 'pardoned')
    assert.equal((await tryResume(a, 'banned')).reasonCode, 0x8a)

    const b = await start(configOf('b', { etcd: server.url }))
    await eventually(async () => {
      const { bans } = (await adminRequest(b, 'GET', 'bans')) as BansView
      assert.deepEqual(bans, [{ by: 'client', value: 'banned', untilMs: null }])
    })
  })
})
