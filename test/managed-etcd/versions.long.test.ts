import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readdir, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buildEtcd, etcdReleases } from '../../scripts/build-etcd.ts'
import { MemberDirectory } from '../../src/managed-etcd/member-directory.ts'
import { ownVoter, readEtcdStatus } from '../../src/managed-etcd/operator-commands.ts'
import { openEtcdAdmin } from '../../src/managed-etcd/survey.ts'
import { clock, eachWithCluster, eventually, VOTERS, type ManagedCluster } from './managed-cluster.ts'

const DATA = { '/grapevine/kept': 'from the first version' }

describe('a managed etcd whose voters have different versions @soak', function () {
  this.timeout(1_800_000)
  let cluster: ManagedCluster
  /** By minor version. */
  const programs = new Map<string, string>()

  before(function () {
    const debian = execFileSync('sh', ['-c', 'command -v etcd'], { encoding: 'utf8' }).trim()
    if (execFileSync(debian, ['--version']).includes('etcd Version: 3.4.')) programs.set('3.4', debian)
    for (const [series, version] of Object.entries(etcdReleases)) {
      const folder = buildEtcd(version)
      if (folder !== undefined) programs.set(series, join(folder, 'etcd'))
    }
    if (programs.size > Object.keys(etcdReleases).length) return
    console.log('      skipped: this needs etcd 3.4 on PATH, and Go to build the later releases')
    this.skip()
  })
  eachWithCluster(created => (cluster = created))

  /** Replaces the program of these voters, as a package manager would: a running etcd is not affected. */
  async function install(series: string, ...ids: readonly string[]): Promise<void> {
    for (const id of ids) {
      const link = (cluster.etcdPrograms[id] = cluster.path(`etcd-of-${id}`))
      await rm(link, { force: true })
      await symlink(programs.get(series) ?? assert.fail(series), link)
    }
  }

  async function form(series: string): Promise<void> {
    await install(series, ...VOTERS)
    await cluster.form()
    await cluster.put('a', DATA)
    await reaches(series)
  }

  /** Waits until every voter has recorded this cluster version. */
  function reaches(series: string): Promise<void> {
    return eventually(async () => {
      for (const id of VOTERS) {
        const { clusterVersion } = await new MemberDirectory(cluster.config(id)).readIdentity()
        assert.equal(clusterVersion, `${series}.0`)
      }
    })
  }

  const memberIds = async () => (await cluster.status()).members.map(({ memberId }) => memberId)

  /** Starts a voter, and asserts that it refuses to run its etcd, with this advice. */
  async function assertRefuses(id: string, advice: string): Promise<void> {
    const logged = cluster.log(id).length
    await cluster.supervise(id)
    const log = (): string => cluster.log(id).slice(logged)
    await eventually(() => assert.match(log(), /etcd.version-refused|etcd.member-started/))
    assert.doesNotMatch(log(), /etcd.member-(started|removed)/)
    assert(log().includes(`install etcd ${advice} on this voter`), log())
  }

  it('refuses a replacement that is too new, and admits it once it has a suitable version', async () => {
    await form('3.4')
    const before = await memberIds()
    await cluster.destroy('c')
    for (const series of ['3.6', '3.7']) {
      await cluster.stop('c')
      await install(series, 'c')
      await assertRefuses('c', '3.4 or 3.5')
    }
    assert.deepEqual(await memberIds(), before)
    const { warnings } = await readEtcdStatus(cluster.config('c'), clock)
    assert.match(warnings.join('\n'), /^c: etcd 3\.7\.\d+ cannot run .* runs on etcd 3\.4\.\d+; install/m)

    await install('3.5', 'c')
    await cluster.healthy()
    assert.deepEqual(await cluster.dump('c'), DATA)
    assert.doesNotMatch(cluster.log('a') + cluster.log('b'), /etcd.member-exited/)
  })

  it('refuses to skip a version on its data, also while the oldest voter or all others are down', async () => {
    await form('3.4')
    await cluster.stop('c')
    await install('3.6', 'c')
    await assertRefuses('c', '3.4 or 3.5')

    for (const id of VOTERS) await cluster.stop(id)
    await assertRefuses('c', '3.4 or 3.5')

    // The data of earlier releases has no record of the cluster version, so only b, which has no quorum, can tell.
    await cluster.stop('c')
    const directory = new MemberDirectory(cluster.config('c'))
    await directory.saveIdentity({ ...(await directory.readIdentity()), clusterVersion: undefined })
    await install('3.5', 'b')
    await cluster.supervise('b')
    const admin = await openEtcdAdmin(cluster.config('c'), clock)
    await eventually(async () => {
      const { clusterVersion } = await admin.versions(ownVoter(cluster.config('b')).peerUrl)
      assert.equal(clusterVersion, '3.4.0')
    })
    await assertRefuses('c', '3.4 or 3.5')
  })

  it('refuses a program that is too old, even with join --force, and keeps the member and its data', async () => {
    await form('3.7')
    const before = await memberIds()
    await cluster.stop('c')
    for (const series of ['3.4', '3.6']) {
      await install(series, 'c')
      await assert.rejects(cluster.request('c', 'join --force'), /install etcd 3\.7 or 3\.8 on this voter/)
    }
    await install('3.7', 'c')
    await cluster.request('c', 'join --force')
    await install('3.5', 'c')
    await assertRefuses('c', '3.7 or 3.8')
    await cluster.logged('c', /etcd.request-ignored[^]*etcd.version-refused/)

    await install('3.7', 'c')
    await cluster.healthy()
    assert.deepEqual(await memberIds(), before)
    assert(!existsSync(cluster.path('c/etcd/etcd-data.old')))
  })

  it('keeps the saved data while every attempt to join fails', async () => {
    await form('3.4')
    await cluster.stop('c')
    const failing = (cluster.etcdPrograms['c'] = cluster.path('failing'))
    const script = `for word; do case $word in --data-dir=*) mkdir -p "\${word#*=}/member/snap"; exit 1;; esac; done`
    await writeFile(failing, `#!/bin/sh\n${script}\nexec etcd "$@"\n`, { mode: 0o755 })
    await cluster.request('c', 'join --force')
    await cluster.supervise('c')
    await cluster.logged('c', /(etcd.member-exited[^]*){3}/)
    const saved = (await readdir(cluster.path('c/etcd'))).filter(name => name.includes('.old'))
    assert.deepEqual(saved, ['etcd-data.old'])
    assert(existsSync(cluster.path('c/etcd/etcd-data.old/member/wal')))
  })

  it('is upgraded from 3.4 to 3.7, one voter and one minor version at a time', async () => {
    await form('3.4')
    for (const series of ['3.5', '3.6', '3.7']) {
      for (const id of VOTERS) {
        await cluster.stop(id)
        await install(series, id)
        await cluster.supervise(id)
        await cluster.healthy()
      }
      await reaches(series)
    }
    assert.deepEqual(await cluster.dump('c'), DATA)
    for (const id of VOTERS) assert.doesNotMatch(cluster.log(id), /etcd.(member-exited|version-refused)/)
  })

  it('recovers with etcd 3.5 after a voter with 3.6 has crashed those with 3.4', async () => {
    await form('3.4')
    await cluster.destroy('c')
    // A program that hides its version joins unchecked, as it does under earlier releases of Grapevine.
    const disguised = (cluster.etcdPrograms['c'] = cluster.path('disguised'))
    const script = `[ "$1" = --version ] && exec etcd --version\nexec '${programs.get('3.6')}' "$@"`
    await writeFile(disguised, `#!/bin/sh\n${script}\n`, { mode: 0o755 })
    await cluster.supervise('c')
    await eventually(() => assert.match(cluster.log('a') + cluster.log('b'), /panic: not implemented/))
    await cluster.stop('c')
    for (const id of ['a', 'b'])
      await cluster.logged(id, /install etcd 3\.5 on every voter.*etcd.member-exited/)

    await install('3.5', ...VOTERS)
    assert.deepEqual(await cluster.dump('a'), DATA)
    await cluster.supervise('c')
    await cluster.healthy()
    await reaches('3.5')
    assert.deepEqual(await cluster.dump('c'), DATA)
  })
})
