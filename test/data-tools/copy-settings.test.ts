import assert from 'node:assert/strict'
import { copySettings } from '../../src/data-tools/copy-settings.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { inProcessNodes } from './in-process-nodes.ts'
import { adminRequest } from './sample-data.ts'

describe('copySettings', function () {
  this.timeout(120_000)
  const { configOf, start } = inProcessNodes()
  let source: PrivateEtcd
  let target: PrivateEtcd

  before(async () => {
    ;[source, target] = await Promise.all([startPrivateEtcd(), startPrivateEtcd()])
  })
  after(() => Promise.all([source.close(), target.close()]))

  it('copies the users and bans of a stopped cluster, and can be repeated', async () => {
    const [from, to] = [
      configOf('a', { etcd: source.url }),
      configOf('a', { etcd: target.url, dir: 'empty' }),
    ]
    const copy = () => copySettings(from, to, silentLogger)
    await assert.rejects(copy(), /has no cluster named/)
    const node = await start(from)
    await adminRequest(node, 'PUT', 'users/alice', { generate: true })
    await adminRequest(node, 'POST', 'bans', { by: 'client', value: 'mallory' })
    await assert.rejects(copy(), /still registered/)
    await node.stop()
    await copy()
    await copy()
    const moved = await start(to)
    assert.match(JSON.stringify(await adminRequest(moved, 'GET', 'users')), /alice/)
    assert.match(JSON.stringify(await adminRequest(moved, 'GET', 'bans')), /mallory/)
  })
})
