import assert from 'node:assert/strict'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { login } from '../directory/support.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import {
  addNamespaces,
  assertIsolated,
  NAMESPACES,
  publishEverywhere,
  receive,
  SECTIONS,
  subscribeEverywhere,
} from './support.ts'

describe('the isolation of tenants', function () {
  this.timeout(90_000)
  const { configOf, start } = inProcessNodes()
  let etcd: PrivateEtcd

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())

  it('holds across nodes for messages, retained messages, wills, groups, queues, streams, presence and $SYS', async () => {
    // The second node lacks auth.tenants, and must enforce them nevertheless.
    const [a, b] = await Promise.all([
      start(configOf('a', { etcd: etcd.url, ...SECTIONS })),
      start(configOf('b', { etcd: etcd.url, ...SECTIONS, auth: { directory: true } })),
    ])
    await addNamespaces(a)
    await subscribeEverywhere(a)
    const watchers = await Promise.all(
      NAMESPACES.map(prefix => login(a, `${prefix}u`, { clientId: 'watcher' })),
    )
    for (const watcher of watchers) await watcher.subscribe('$SYS/#', { qos: 1 })
    for (const publisher of await publishEverywhere(b)) await publisher.drop()
    await assertIsolated(b)

    for (const [index, watcher] of watchers.entries()) {
      const events = await receive(watcher, all => all.some(event => event.includes('/late/connected')))
      const ofSource = events.filter(event => event.includes('source'))
      assert.deepEqual(
        ofSource.map(event => event.split('=')[0]),
        ['$SYS/brokers/b/clients/source/connected', '$SYS/brokers/b/clients/source/disconnected'],
      )
      assert.match(ofSource[0] ?? '', /"clientid":"source","username":"u"/)
      assert.doesNotMatch(events.join(), /acme|beta|forged/)
      assert.equal(
        events.some(event => event.startsWith('$SYS/broker/')),
        NAMESPACES[index] === '',
      )
    }
  })
})
