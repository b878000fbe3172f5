import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { grapevine } from '../cli/run-cli.ts'
import {
  assertSample,
  assertSession,
  createSession,
  publish,
  writeSample,
} from '../data-tools/sample-data.ts'
import { eachWithCluster, eventually, VOTERS, type ManagedCluster } from '../managed-etcd/managed-cluster.ts'
import { releasedSoftware } from './released-software.ts'
import { releasesSince } from './released.ts'

for (const release of releasesSince('7f2782d')) {
  describe(`a cluster of release ${release} with a shared retained index and archived watermarks`, function () {
    this.timeout(600_000)
    let cluster: ManagedCluster
    eachWithCluster(created => (cluster = created))

    async function start(): Promise<void> {
      for (const id of VOTERS) {
        cluster.workers = id === 'a' ? 2 : 1
        await cluster.launch(id)
      }
      for (const id of VOTERS) await cluster.ready(id)
    }

    it('starts on its data directories after a crash', async () => {
      cluster.sections = { retained: { sharedIndexMessagesMin: 1 } }
      cluster.program = join(await releasedSoftware(release), 'bin/grapevine.js')
      await cluster.request('a', 'init')
      await start()
      const [a, b] = await Promise.all([cluster.ready('a'), cluster.ready('b')])
      await writeSample(a, 'sample')
      await createSession(a, 'migrant')
      await publish(b, [['to/migrant', 'before']])
      await assertSession(b, 'migrant', ['before'])
      await eventually(() => {
        assert.match(cluster.log('a'), /"role":"reader"/)
        const logs = globSync(cluster.path('b/store/*.log'))
        assert.ok(logs.some(file => readFileSync(file).includes('seen-watermarks/migrant')))
      })
      await publish(b, [['to/migrant', 'after']])
      await Promise.all(VOTERS.map(id => cluster.stop(id, 'SIGKILL')))

      cluster.program = grapevine
      await start()
      await assertSample(await cluster.ready('a'), 'sample')
      await assertSession(await cluster.ready('c'), 'migrant', ['after'])
    })
  })
}
