import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { migrate } from '../../src/data-tools/migrate.ts'
import { restore } from '../../src/data-tools/restore.ts'
import { readMarker } from '../../src/node/data-dir.ts'
import { dumpEtcd } from '../compat/etcd-dump.ts'
import { dataDirectories } from '../compat/released.ts'
import { asExpected, readExpected, resume as resumeForever } from '../compat/expected-data.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { RawClient } from '../support/raw-client.ts'
import { inProcessNodes, quiet } from './in-process-nodes.ts'
import {
  adminRequest,
  assertSample,
  assertSession,
  createSession,
  publish,
  resume,
  writeSample,
} from './sample-data.ts'
import { eventually } from '../support/polling.ts'

describe('data directories and etcd', function () {
  this.timeout(120_000)
  const { path, configOf, start, backUp } = inProcessNodes()
  let server: PrivateEtcd
  let etcd: string

  before(async () => {
    server = await startPrivateEtcd()
    etcd = server.url
  })
  after(() => server.close())

  describe('migrate', () => {
    const options = { ...quiet, discardConflicts: false, isDryRun: false }

    it('is suggested when a standalone node is restarted with etcd, refuses a running node, and completes after being interrupted twice', async () => {
      const standalone = await start(configOf('a'))
      await writeSample(standalone, 'sample')
      const config = configOf('a', { etcd })
      await assert.rejects(migrate(config, options), /stop the node/)
      await standalone.stop()
      await assert.rejects(start(config), /run: grapevine migrate --config FILE/)
      await assert.rejects(migrate(configOf('a'), options), { code: 'CONFIG_INVALID' })
      await assert.rejects(migrate(configOf('b', { etcd, dir: 'a' }), options), /belongs to node "a"/)

      for (const last of ['converting sessions', 'registering sessions']) {
        const progress = (step: string): void => assert.notEqual(step, last)
        await assert.rejects(migrate(config, { ...options, progress }), assert.AssertionError)
        for (const either of [config, configOf('a')])
          await assert.rejects(start(either), /"grapevine migrate" has not finished/)
      }
      assert.partialDeepStrictEqual(await migrate(config, options), { sessions: 6, queues: 1, bans: 1 })
      assert.equal(await migrate(config, options), undefined)
      await assertSample(await start(config), 'sample')
    })

    it('reports conflicts with a cluster before changing anything, and can discard the conflicting local data', async () => {
      const standalone = await start(configOf('a'))
      const member = await start(configOf('b', { etcd }))
      await writeSample(standalone, 'sample')
      for (const [node, payload] of [
        [standalone, 'for a'],
        [member, 'for b'],
      ] as const) {
        await createSession(node, 'both')
        await adminRequest(node, 'PUT', 'queues/shared', {})
        await publish(node, [['to/both', payload]])
      }
      await Promise.all([standalone.stop(), member.stop()])
      const config = configOf('a', { etcd })
      const before = [await dumpEtcd(etcd), await readMarker(path('a'))]
      await assert.rejects(migrate(config, options), {
        code: 'CLUSTER_CONFLICT',
        message: /"both" on b.*\(shared\)/,
      })
      await migrate(config, { ...options, discardConflicts: true, isDryRun: true })
      assert.deepEqual([await dumpEtcd(etcd), await readMarker(path('a'))], before)

      await (await start(configOf('b', { dir: 'namesake' }))).stop()
      await assert.rejects(
        migrate(configOf('b', { etcd, dir: 'namesake' }), options),
        /already has a node named b/,
      )

      const b = await start(configOf('b', { etcd }))
      const report = await migrate(config, { ...options, discardConflicts: true })
      assert.partialDeepStrictEqual(report, {
        sessions: 6,
        conflictingSessions: 1,
        conflictingQueues: ['shared'],
      })
      const a = await start(config)
      await assertSession(a, 'both', ['for b'])
      await assertSample(b, 'sample')
    })

    it('does not let new messages from a cluster member be dropped as duplicates of messages from before the move to etcd', async () => {
      // A fresh etcd issues the same first incarnation as an embedded store, and therefore the same message ids.
      const fresh = await startPrivateEtcd()
      try {
        const standalone = await start(configOf('a'))
        await createSession(standalone, 'reader')
        const exchange = async ({ mqttPort }: { mqttPort: number }, topic: string): Promise<RawClient> => {
          const client = await RawClient.open(mqttPort, 5)
          await client.connect({ clientId: 'publisher', properties: { sessionExpiryInterval: 60 } })
          client.publish(topic, 'hello', { qos: 2, messageId: 1 })
          await client.take('pubrec')
          return client
        }
        await exchange(standalone, 'to/reader')
        await standalone.stop()
        const b = await start(configOf('b', { etcd: fresh.url }))
        const config = configOf('a', { etcd: fresh.url })
        await migrate(config, options)
        const a = await start(config)
        await publish(b, [['to/reader', 'from b']])
        const { client } = await resume(a, 'reader')
        for (const payload of ['hello', 'from b'])
          assert.equal(String((await client.take('publish')).payload), payload)
        await Promise.all([a.stop(), b.stop()])
      } finally {
        await fresh.close()
      }
    })

    for (const release of readdirSync(dataDirectories)) {
      it(`converts the data directories written by release ${release}`, async () => {
        await cp(join(dataDirectories, release), path('dev'), { recursive: true })
        const expected = await readExpected(path('dev'))
        const fresh = await startPrivateEtcd()
        try {
          const configs = ['node-1', 'node-0'].map(id =>
            configOf(id, {
              etcd: fresh.url,
              node: { id, dataDir: path(`dev/${id}`) },
              sessions: { failoverAfterMs: 600_000, expiryIntervalMax: 0xffff_ffff },
            }),
          )
          for (const config of configs) await migrate(config, options)
          const nodes = await Promise.all(configs.map(config => start(config)))
          const port = nodes[0]?.mqttPort ?? 0
          const assertReceives = async (
            client: RawClient,
            messages: typeof expected.queued,
          ): Promise<void> => {
            for (const message of messages)
              assert.deepEqual(asExpected(await client.take('publish')), message)
          }
          await assertReceives((await resumeForever(port, 'reader')).client, expected.queued)
          await assertReceives((await resumeForever(port, 'old-reader', 4)).client, expected.queuedOld)
          await assertReceives((await resumeForever(port, 'member')).client, expected.shared)
          await assertReceives((await resumeForever(port, 'away')).client, expected.away)
          const { client } = await resumeForever(port, 'halfway')
          assert.equal((await client.take('pubrel')).messageId, expected.halfway.releasedId)
          await assertReceives(client, [expected.halfway.sent])
          for (const message of expected.retained) {
            await client.subscribe(message.topic, { qos: 2 })
            await assertReceives(client, [message])
          }
          await Promise.all(nodes.map(node => node.stop()))
        } finally {
          await fresh.close()
        }
      })
    }
  })

  describe('restore', () => {
    const options = { ...quiet, discardReplica: false, isNodeIdConfigured: true }

    it('rebuilds a cluster in a new etcd', async () => {
      const ids = ['a', 'b']
      const nodes = await Promise.all(ids.map(id => start(configOf(id, { etcd }))))
      for (const [index, node] of nodes.entries()) await writeSample(node, `sample${index}`)
      const files = await Promise.all(nodes.map(backUp))
      await Promise.all(nodes.map(node => node.stop()))

      const fresh = await startPrivateEtcd()
      try {
        const configs = ids.map(id => configOf(id, { etcd: fresh.url, dir: `new-${id}` }))
        for (const [index, config] of configs.entries()) await restore(files[index] ?? '', config, options)
        const restored = await Promise.all(configs.map(config => start(config)))
        for (const [index, node] of restored.entries()) await assertSample(node, `sample${1 - index}`)
        await Promise.all(restored.map(node => node.stop()))
      } finally {
        await fresh.close()
      }
    })

    it('leaves a session that migrated after the backup with its new owner, and discards an existing replica only on request', async () => {
      const [a, b] = await Promise.all([start(configOf('a', { etcd })), start(configOf('b', { etcd }))])
      for (const clientId of ['stays', 'moves']) await createSession(a, clientId)
      await adminRequest(a, 'PUT', 'queues/deleted', {})
      await publish(a, [
        ['to/stays', 'before'],
        ['to/moves', 'before'],
      ])
      const file = await backUp(a)
      await assertSession(a, 'stays', ['before'])
      await assertSession(b, 'moves', ['before'])
      await adminRequest(a, 'DELETE', 'queues/deleted')
      await createSession(a, 'later')
      await publish(b, [['to/moves', 'after']])

      const config = configOf('a', { etcd, dir: 'restored' })
      await assert.rejects(restore(file, config, options), /a is a member of the cluster/)
      await eventually(async () =>
        assert.match(await (await fetch(`${a.adminUrl}/metrics`)).text(), /^grapevine_replica_in_sync 1$/m),
      )
      await a.stop()
      await assert.rejects(restore(file, config, options), /b holds a replica of a/)
      await publish(b, [['to/stays', 'while down']])
      const report = await restore(file, config, { ...options, discardReplica: true })
      assert.partialDeepStrictEqual(report, {
        sessions: 1,
        conflictingSessions: 1,
        conflictingQueues: ['deleted'],
      })

      const restored = await start(config)
      await assertSession(b, 'stays', ['before', 'while down'])
      await assertSession(restored, 'moves', ['after'])
      assert.equal((await resume(restored, 'later')).sessionPresent, false)
      assert.deepEqual(((await adminRequest(restored, 'GET', 'queues')) as QueuesView).queues, [])
    })
  })
})
