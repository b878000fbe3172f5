import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readEtcdAccess } from '../../../coordination/etcd/etcd-access.ts'
import { exportedQuota } from '../../../coordination/etcd/exported-quota.ts'
import { Authority } from '../../support/authority.ts'
import { startPrivateEtcd } from '../../support/private-etcd.ts'

describe('exportedQuota', () => {
  it('reads the quota of an etcd with mTLS, and returns undefined without a certificate', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-quota-'))
    const authority = new Authority(directory, 'ca')
    const tls = { ...authority.issue('/CN=etcd', { names: 'IP:127.0.0.1' }), caFile: authority.caFile }
    const etcd = await startPrivateEtcd({ tls, flags: ['--quota-backend-bytes=123456789'] })
    try {
      assert.equal(await exportedQuota([etcd.url], await readEtcdAccess(tls, [etcd.url])), 123_456_789)
      assert.equal(await exportedQuota([etcd.url], {}), undefined)
    } finally {
      await etcd.close()
      await rm(directory, { recursive: true })
    }
  })
})
