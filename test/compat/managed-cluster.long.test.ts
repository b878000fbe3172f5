import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { grapevine } from '../cli/run-cli.ts'
import { eachWithCluster, VOTERS, type ManagedCluster } from '../managed-etcd/managed-cluster.ts'
import { releasedSoftware } from './released-software.ts'
import { clusterBackups, releases } from './released.ts'
import { assertManagedContents, fillManagedCluster, managedSettings } from './stored-managed.ts'

for (const release of readdirSync(clusterBackups)) {
  const tag = release === releases.at(-1) ? ' @ci' : ''

  describe(`a cluster of release ${release} with managed etcd, three replicas, users, tenants and rules`, function () {
    this.timeout(600_000)
    let cluster: ManagedCluster
    eachWithCluster(created => {
      cluster = created
      cluster.sections = managedSettings
    })

    it('is restored from its backup', async () => {
      await cluster.form()
      await Promise.all(VOTERS.map(id => cluster.cli(id, 'restore', join(clusterBackups, release))))
      await Promise.all(VOTERS.map(id => cluster.stop(id)))
      await cluster.start(...VOTERS)
      await assertManagedContents(await cluster.ready('b'))
    })

    async function runReleaseAndCrash(): Promise<void> {
      cluster.program = join(await releasedSoftware(release), 'bin/grapevine.js')
      await fillManagedCluster(cluster)
      await Promise.all(VOTERS.map(id => cluster.stop(id, 'SIGKILL')))
      cluster.program = grapevine
    }

    it(`starts on its data directories${tag}`, async () => {
      await runReleaseAndCrash()
      await cluster.start(...VOTERS)
      await assertManagedContents(await cluster.ready('b'))
    })

    it('fails over to its stored replicas', async () => {
      await runReleaseAndCrash()
      await cluster.start('b', 'c')
      await assertManagedContents(await cluster.ready('b'))
    })
  })
}
