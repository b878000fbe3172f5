import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { get } from 'node:https'
import { createServer } from 'node:tls'
import { votersOf } from '../../src/config/etcd-voters.ts'
import { issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'
import { createCertificates } from '../../src/managed-etcd/create-certificates.ts'
import { ownVoter } from '../../src/managed-etcd/operator-commands.ts'
import { checkVoter } from '../../src/managed-etcd/preflight.ts'
import { assertPortsFree } from '../../src/managed-etcd/voter-ports.ts'
import { connectEtcd } from '../../src/node/wiring/open-coordination.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { clock, eachWithCluster, eventually, type ManagedCluster } from './managed-cluster.ts'

describe('a managed etcd', function () {
  this.timeout(180_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))

  it('says how to get etcd if the program is missing, too old or something else', async () => {
    const program = cluster.path('program')
    cluster.etcd = { managed: { ...cluster.config('a').coordination.etcd.managed, program } }
    const message = /apt-get install etcd-server/
    await assert.rejects(cluster.supervise('a'), { code: 'ETCD_NOT_FOUND', message })
    for (const [output, code] of [
      ['etcd Version: 3.3.25', 'ETCD_UNSUPPORTED'],
      ['etcdctl version: 3.6.1', 'ETCD_NOT_FOUND'],
    ]) {
      await writeFile(program, `#!/bin/sh\necho ${output}\n`, { mode: 0o755 })
      await assert.rejects(cluster.request('a', 'init'), { code, message })
    }
    await assert.rejects(cluster.request('d', 'init'), /d is not in coordination.etcd.managed.voters/)
  })

  it('refuses a certificate that has expired, lacks the host or is from another CA', async () => {
    const code = 'ETCD_FILES_UNUSABLE'
    await assert.rejects(checkVoter(cluster.config('a'), Date.UTC(2200, 0)), {
      code,
      message: /is valid only from/,
    })
    await createCertificates(
      cluster.path('other'),
      votersOf(cluster.config('a').coordination.etcd),
      Date.now(),
    )
    for (const [folder, message] of [
      ['certs/client', /subject alternative name/],
      ['other/voters/a', /not signed by the CA/],
    ] as const) {
      cluster.etcd = { certFile: cluster.path(folder, 'node.pem'), keyFile: cluster.path(folder, 'node.key') }
      await assert.rejects(cluster.supervise('a'), { code, message })
    }
  })

  it('adds certificates under the existing CA, and never starts a second CA beside them', async () => {
    const dir = cluster.path('certs')
    const ca = new X509Certificate(await readFile(`${dir}/ca.pem`))
    for (const [index, host] of ['::1', 'fd00::', 'fd00:1::a:2', '1:2:3:4:5:6:7:8', 'f.example'].entries()) {
      const folder = `${dir}/voters/n${index}`
      const voters = [
        { nodeId: 'a', host: '127.0.0.1' },
        { nodeId: `n${index}`, host },
      ]
      assert.deepEqual(await createCertificates(dir, voters, Date.now()), [folder])
      const created = new X509Certificate(await readFile(`${folder}/node.pem`))
      assert(created.verify(ca.publicKey) && !created.ca)
      assert.equal(host.includes(':') ? created.checkIP(host) : created.checkHost(host), host)
      assert.equal((await stat(`${folder}/node.key`)).mode & 0o777, 0o600)
    }
    for (const name of ['ca.pem', 'ca.key']) await rm(`${dir}/${name}`)
    await assert.rejects(createCertificates(dir, [], Date.now()), { code: 'ETCD_FILES_UNUSABLE' })
  })

  it('is not trusted at an IP address that its certificate lacks', async () => {
    const [cert, key] = await Promise.all(
      ['node.pem', 'node.key'].map(name => readFile(cluster.path('certs/voters/a', name))),
    )
    const { clientPort } = ownVoter(cluster.config('a'))
    const server = createServer({ cert, key }).listen(clientPort, '127.0.0.2')
    cluster.etcd = { managed: undefined, endpoints: [`https://127.0.0.2:${clientPort}`] }
    const ports = { clock, random: new SystemRandom(), logger: silentLogger }
    await assert
      .rejects(connectEtcd(cluster.config('d'), ports), /127\.0\.0\.2 is not in the cert/)
      .finally(() => server.close())
  })

  it('admits a voter whose connections come from an address that its certificate lacks', async () => {
    // Linux connects to every loopback address from 127.0.0.1.
    cluster.host = '127.0.0.2'
    const read = (name: string): Promise<string> => readFile(cluster.path('certs', name), 'utf8')
    const authority = { cert: await read('ca.pem'), key: await read('ca.key') }
    for (const subject of ['a', 'b']) {
      const request = { subject, hosts: [cluster.host], isClient: true }
      const { cert, key } = issueCertificate(authority, request, Date.now())
      await writeFile(cluster.path('certs/voters', subject, 'node.pem'), cert)
      await writeFile(cluster.path('certs/voters', subject, 'node.key'), key)
    }
    await cluster.request('a', 'init')
    await cluster.supervise('a', 'b')
    await cluster.logged('b', /etcd.member-promoted/)
  })

  it('is not joined by a voter whose etcd is several minor versions ahead', async () => {
    const program = (cluster.etcdPrograms['b'] = cluster.path('program'))
    await writeFile(program, '#!/bin/sh\necho etcd Version: 3.99.0\n', { mode: 0o755 })
    await cluster.request('a', 'init')
    await cluster.supervise('a', 'b')
    await cluster.logged('b', /etcd.(version-refused|member-started)/)
    assert.match(cluster.log('b'), /etcd 3\.99\.0 cannot run in this cluster.*; install etcd 3\.\d or 3\.\d /)
    assert.equal((await cluster.status()).members[1]?.state, 'not-joined')
  })

  it('is still founded if etcd fails at its first start', async () => {
    const program = cluster.path('program')
    const failOnce = `[ "$1" != --version ] && mkdir "$0.failed" 2>/dev/null && exit 1`
    await writeFile(program, `#!/bin/sh\n${failOnce}\nexec etcd "$@"\n`, { mode: 0o755 })
    cluster.etcd = { managed: { ...cluster.config('a').coordination.etcd.managed, program } }
    await cluster.request('a', 'init')
    await cluster.supervise('a')
    await cluster.logged('a', /etcd.member-exited/)
    await eventually(async () => assert.equal((await cluster.status()).members[0]?.state, 'leader'))
  })

  it('has a quota of 8 GiB by default, and leaves compaction to the brokers', async () => {
    await cluster.request('a', 'init')
    await cluster.supervise('a')
    assert.equal((await cluster.withStore('a', store => store.status())).quotaBytes, 8 * 2 ** 30)
    assert.doesNotMatch(await readFile(`/proc/${cluster.etcdPid('a')}/cmdline`, 'utf8'), /auto-compaction/)
  })

  it('is used once a majority has joined, requires certificates, is founded once, and is not orphaned by kill -9', async () => {
    cluster.etcd = { timeoutMs: 1500 }
    const connect = async (): Promise<void> =>
      (
        await connectEtcd(cluster.config('d'), { clock, random: new SystemRandom(), logger: silentLogger })
      ).close()
    for (const id of ['a', 'b']) await cluster.request(id, 'init')
    await cluster.launch('a', ['etcd', 'run'])
    await eventually(async () =>
      assert.match((await cluster.status()).warnings.join(), /not used until 2 voters/, cluster.log('a')),
    )
    await assert.rejects(connect(), { code: 'ETCD_UNREACHABLE' })
    await assert.rejects(cluster.request('c', 'init'), { code: 'CLUSTER_CONFLICT' })
    await cluster.supervise('b')
    await eventually(connect)
    assert.doesNotMatch(cluster.log('a'), /TLS ServerName/)
    assert.match(cluster.log('b'), /etcd.request-ignored/)
    await assert.rejects(cluster.request('b', 'join --force'), /no quorum without b/)

    const voter = ownVoter(cluster.config('a'))
    const [ca, cert, key] = await Promise.all(
      ['ca.pem', 'node.pem', 'node.key'].map(name => readFile(cluster.path('certs/voters/b', name))),
    )
    for (const url of [voter.clientUrl, voter.peerUrl]) {
      assert.equal(await httpStatus(`${url}/version`, { ca, cert, key }), 200)
      await assert.rejects(httpStatus(`${url}/version`, { ca }))
    }

    await assert.rejects(assertPortsFree(voter), /EADDRINUSE/)
    await cluster.stop('a', 'SIGKILL')
    await eventually(() => assertPortsFree(voter))
    await rename(cluster.path('a/etcd'), cluster.path('c/etcd'))
    await assert.rejects(cluster.supervise('c'), { code: 'DATA_DIR_FOREIGN' })
  })
})

function httpStatus(url: string, tls: object): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get(url, { ...tls, agent: false }, response => resolve(response.resume().statusCode)).on('error', reject)
  })
}
