import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import dns from 'node:dns/promises'
import { readFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { mock } from 'node:test'
import { readEtcdAccess, type EtcdAccessFiles } from '../../../coordination/etcd/etcd-access.ts'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { EtcdEndpoint } from '../../../coordination/etcd/etcd-endpoints.ts'
import { prefixRange } from '../../../coordination/etcd/etcd-messages.ts'
import { putIfAbsent } from '../../../coordination/etcd/put-if-absent.ts'
import type { LeaseRenewal } from '../../../core/ports/lease-standby.ts'
import { StoreRefusal } from '../../../coordination/store/store-refusal.ts'
import { GrapevineError, type ErrorCode } from '../../../core/errors.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../../support/private-etcd.ts'
import { CertificateAuthority, type SignedFiles } from '../support/certificate-authority.ts'
import { RecordingLogger } from '../support/recording-logger.ts'

const TOKEN_TTL_S = 1

/** Matches an error with `code` and a one-line message that matches all `patterns`. */
function isErrorWith(code: ErrorCode, ...patterns: RegExp[]): (error: unknown) => boolean {
  return error => {
    assert.ok(error instanceof GrapevineError, String(error))
    assert.equal(error.code, code)
    for (const pattern of [...patterns, /^[^\n]+$/]) assert.match(error.message, pattern)
    return true
  }
}

async function connect(
  endpoints: readonly string[],
  files: EtcdAccessFiles = {},
  timeoutMs = 2000,
): Promise<EtcdCoordinationStore> {
  return EtcdCoordinationStore.connect({
    endpoints,
    access: await readEtcdAccess(files, endpoints),
    probeKey: '/grapevine/test/settings/epoch',
    clock: new SystemClock(),
    random: new SystemRandom(),
    logger: new RecordingLogger(),
    timeoutMs,
  })
}

describe('access to a real etcd that requires mutual TLS', function () {
  this.timeout(60_000)
  let authority: CertificateAuthority
  let own: SignedFiles
  let etcd: PrivateEtcd
  const stores: EtcdCoordinationStore[] = []

  before(async () => {
    authority = new CertificateAuthority()
    own = authority.sign('node', 'IP:127.0.0.1')
    etcd = await startPrivateEtcd({
      tls: authority.sign('server', 'IP:127.0.0.1'),
      flags: ['--auth-token-ttl', String(TOKEN_TTL_S)],
    })
  })
  after(async () => {
    for (const store of stores) await store.close()
    await etcd.close()
    authority.remove()
  })

  const open = async (files: EtcdAccessFiles): Promise<EtcdCoordinationStore> => {
    const store = await connect([etcd.url], files)
    stores.push(store)
    return store
  }
  const askForPasswords = async (): Promise<void> => {
    const endpoint = new EtcdEndpoint(etcd.url, await readEtcdAccess(own, [etcd.url]))
    const { auth } = endpoint.client
    for (const name of ['root', 'grapevine', 'stranger']) await auth.userAdd({ name, password: 'secret' })
    await auth.userGrantRole({ user: 'root', role: 'root' })
    await auth.roleAdd({ name: 'broker' })
    const perm = { permType: 'Readwrite' as const, ...prefixRange('/grapevine/test/') }
    await auth.roleGrantPermission({ name: 'broker', perm })
    await auth.userGrantRole({ user: 'grapevine', role: 'broker' })
    await auth.authEnable()
    endpoint.client.close()
  }

  it('succeeds with a client certificate from the CA that etcd trusts', async () => {
    const store = await open(own)
    assert.equal((await store.get('/grapevine/test/x')).entry, undefined)
  })

  it('is refused without a client certificate, naming the configuration keys to set', () =>
    assert.rejects(
      connect([etcd.url], { caFile: own.caFile }),
      isErrorWith('ETCD_REFUSED', /coordination\.etcd\.certFile and keyFile/, /127\.0\.0\.1/),
    ))

  it('is refused with a client certificate from another CA', async () => {
    const other = new CertificateAuthority()
    const files = { ...other.sign('node', 'IP:127.0.0.1'), caFile: own.caFile }
    await assert.rejects(
      connect([etcd.url], files),
      isErrorWith('ETCD_REFUSED', /coordination\.etcd\.certFile/),
    )
    other.remove()
  })

  it('is refused when the server certificate is signed by an untrusted CA', () => {
    const { certFile, keyFile } = own
    const connecting = connect([etcd.url], { certFile, keyFile })
    return assert.rejects(connecting, isErrorWith('ETCD_REFUSED', /coordination\.etcd\.caFile/))
  })

  it('is refused when the server certificate is for another host', () =>
    assert.rejects(
      connect([etcd.url.replace('127.0.0.1', 'localhost')], own),
      isErrorWith('ETCD_REFUSED', /does not match the host name/, /coordination\.etcd\.endpoints/),
    ))

  it('fails with a message that suggests https if plain HTTP is used', () =>
    assert.rejects(
      connect([etcd.url.replace('https', 'http')], {}, 2000),
      isErrorWith('ETCD_UNREACHABLE', /use https:\/\//),
    ))

  describe('(user authentication)', () => {
    const login = (username: string, password: string): EtcdAccessFiles => ({
      ...own,
      username,
      passwordFile: authority.write(`${username}.password`, `${password}\n`),
    })

    it('is refused if a user name is configured but authentication is disabled in etcd', () =>
      assert.rejects(
        connect([etcd.url], login('grapevine', 'secret')),
        isErrorWith('ETCD_REFUSED', /remove coordination\.etcd\.username/),
      ))

    describe('when etcd requires authentication', () => {
      before(askForPasswords)

      it('lets putIfAbsent create a key although one endpoint is unusable, but not overwrite the key', async () => {
        const store = await open(login('grapevine', 'secret'))
        const access = await readEtcdAccess(login('grapevine', 'secret'), [etcd.url])
        const key = '/grapevine/test/restarting/a'
        // The server certificate is not valid for the first endpoint's host name.
        const endpoints = [etcd.url.replace('127.0.0.1', 'localhost'), etcd.url]
        await putIfAbsent(endpoints, access, { key, value: Buffer.from('first'), ttlMs: 600_000 })
        const { entry } = await store.get(key)
        assert.equal(Buffer.from(entry?.value ?? []).toString(), 'first')
        assert.equal(await store.keepAlive(entry?.leaseId ?? ''), 'alive')
        await putIfAbsent(endpoints, access, { key, value: Buffer.from('second'), ttlMs: 600_000 })
        assert.deepEqual((await store.get(key)).entry, entry)
        await store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] })
      })

      it('lets the lease renewal thread log in and renew a lease', async () => {
        const store = await open(login('grapevine', 'secret'))
        const { leaseId } = await store.grantLease(600_000)
        const renewed = new Promise<LeaseRenewal>(resolve => store.leaseStandby.onRenewed(resolve))
        const clock = new SystemClock()
        const beforeMs = clock.now()
        store.leaseStandby.cover({ leaseId, firstInMs: 10, intervalMs: 1000, forMs: 60_000 })
        const renewal = await renewed
        store.leaseStandby.cover(undefined)
        assert.equal(renewal.leaseId, leaseId)
        assert.ok(renewal.sentMs > beforeMs - 1000 && renewal.sentMs < clock.now())
      })

      it('is refused without a user name and password', () =>
        assert.rejects(connect([etcd.url], own), isErrorWith('ETCD_REFUSED', /passwordFile/, /readwrite/)))

      it('is refused with a wrong password', () =>
        assert.rejects(
          connect([etcd.url], login('grapevine', 'wrong')),
          isErrorWith('ETCD_REFUSED', /correct coordination\.etcd\.username or the content of passwordFile/),
        ))

      it('is refused for a user without permission on the cluster prefix', () =>
        assert.rejects(
          connect([etcd.url], login('stranger', 'secret')),
          isErrorWith('ETCD_REFUSED', /readwrite with --prefix on \/grapevine\/<cluster>\//),
        ))

      it('allows reads, writes and watches under the cluster prefix, also after the etcd auth token has expired', async () => {
        const store = await open(login('grapevine', 'secret'))
        const put = async (key: string): Promise<string> => {
          const success = [{ type: 'put' as const, key, value: new Uint8Array([1]) }]
          const outcome = await store.transact({ compare: [], success, failure: [] })
          return outcome.outcome === 'done' ? outcome.outcome : `${outcome.outcome} ${outcome.reason}`
        }
        const { leaseId } = await store.grantLease(30_000)
        assert.equal(await put('/grapevine/test/a'), 'done')
        assert.match(await put('/grapevine/other/a'), /^unavailable .*permission denied/)

        // Stay idle for longer than the token's TTL, because etcd expires only unused tokens and checks only once per second.
        await new Promise(resolve => setTimeout(resolve, TOKEN_TTL_S * 1000 + 2500))
        assert.equal(await put('/grapevine/test/b'), 'done')
        await new Promise(resolve => setTimeout(resolve, TOKEN_TTL_S * 1000 + 2500))
        assert.equal(await store.keepAlive(leaseId), 'alive')
        const known = await new Promise<string[]>(resolve =>
          store.watch('/grapevine/test/', {
            onReset: entries => resolve(entries.map(({ key }) => key)),
            onEvents: () => {},
          }),
        )
        assert.deepEqual(known, ['/grapevine/test/a', '/grapevine/test/b'])
        await store.revokeLease(leaseId)
      })

      it('recommends auto-compaction if the etcd release allows only root to compact', async function () {
        const store = await open(login('grapevine', 'secret'))
        const write = async (): Promise<number> => {
          const success = [{ type: 'put' as const, key: '/grapevine/test/c', value: new Uint8Array() }]
          const outcome = await store.transact({ compare: [], success, failure: [] })
          return outcome.outcome === 'done' ? outcome.result.revision : assert.fail(outcome.reason)
        }
        const revision = await write()
        const refusal: unknown = await store.compact(revision).catch((error: unknown) => error)
        // Skip on an etcd release that lets any user compact; see docs/operate/ETCD.md for the versions.
        if (refusal === undefined) this.skip()
        assert.ok(refusal instanceof StoreRefusal && refusal.isStanding)
        assert.match(
          refusal.message,
          /role root.*--auto-compaction-mode=periodic --auto-compaction-retention=5m/,
        )
        const root = await open(login('root', 'secret'))
        await root.compact(revision)
        await store.compact(revision)
      })

      it('lets the process exit after close', () => {
        const script = `
          import { readEtcdAccess } from './coordination/etcd/etcd-access.ts'
          import { EtcdCoordinationStore } from './coordination/etcd/etcd-coordination-store.ts'
          import { SystemClock } from './src/system/system-clock.ts'
          import { SystemRandom } from './src/system/system-random.ts'
          const silent = { debug() {}, info() {}, warn() {}, error() {}, child() { return silent } }
          const endpoints = ['${etcd.url}']
          const store = await EtcdCoordinationStore.connect({
            endpoints, access: await readEtcdAccess(${JSON.stringify(login('grapevine', 'secret'))}, endpoints),
            probeKey: '/grapevine/test/', clock: new SystemClock(), random: new SystemRandom(), logger: silent,
          })
          await store.close()
          console.log('closed')
        `
        const parameters = ['--no-deprecation', '--input-type=module-typescript', '-e', script]
        const stdout = execFileSync(process.execPath, parameters, { timeout: 10_000, encoding: 'utf8' })
        assert.equal(stdout, 'closed\n')
      })
    })
  })

  describe('credential files', () => {
    const endpoints = ['https://127.0.0.1:12345']
    const refuses = (files: EtcdAccessFiles, ...patterns: RegExp[]): Promise<void> =>
      assert.rejects(readEtcdAccess(files, endpoints), isErrorWith('ETCD_FILES_UNUSABLE', ...patterns))

    it('are reported with their configuration key when missing', async () => {
      for (const key of ['caFile', 'certFile', 'keyFile'] as const) {
        const missing = { ...own, [key]: authority.path('missing') }
        await refuses(missing, new RegExp(`^coordination\\.etcd\\.${key}: .*missing does not exist`))
      }
      await refuses(
        { ...own, username: 'a', passwordFile: authority.path('missing') },
        /passwordFile: .* does not exist/,
      )
    })

    it('are reported with the reason when unreadable', () =>
      refuses({ ...own, caFile: authority.dir }, /caFile: .*EISDIR.*may read/))

    it('are reported with the expected format when their content is wrong', async () => {
      const text = authority.write('text', 'hello')
      await refuses({ ...own, caFile: text }, /caFile: .*is not a certificate/)
      await refuses({ ...own, certFile: text }, /certFile: .*is not a certificate/)
      await refuses({ ...own, keyFile: text }, /keyFile: .*is not a private key/)
      await refuses({ ...own, username: 'a', passwordFile: authority.write('two', 'a\nb\n') }, /on one line/)
      await refuses(
        { ...own, username: 'a', passwordFile: authority.write('none', '\n') },
        /only the password/,
      )
    })

    it('are accepted in UTF-16 with a byte order mark, and the password file also with CRLF line endings', async () => {
      const asUtf16 = (path: string): Buffer => Buffer.from(`\ufeff${readFileSync(path, 'utf8')}`, 'utf16le')
      const saved = {
        caFile: authority.write('ca-16', asUtf16(own.caFile)),
        certFile: authority.write('cert-16', asUtf16(own.certFile)),
        keyFile: authority.write('key-16', asUtf16(own.keyFile)),
        username: 'a',
        passwordFile: authority.write('password-16', Buffer.from('\ufeffpäss word\r\n\r\n', 'utf16le')),
      }
      const plain = await readEtcdAccess(own, endpoints)
      assert.deepEqual(await readEtcdAccess(saved, endpoints), {
        ...plain,
        auth: { username: 'a', password: 'päss word' },
      })
    })

    it('are refused when the key does not match the certificate', () =>
      refuses(
        { ...own, keyFile: authority.sign('third', 'IP:127.0.0.1').keyFile },
        /keyFile: .*is not the key of/,
      ))
  })
})

describe('an endpoint that is not etcd', () => {
  let server: Server
  let url: string

  before(async () => {
    server = createServer((_request, response) => response.end('hello'))
    await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  })
  after(() => server.close())

  it('is distinguished from an etcd that is down', () =>
    assert.rejects(
      connect([url], {}, 500),
      isErrorWith('ETCD_REFUSED', /not etcd’s client port/, /endpoints/),
    ))

  it('is reported as not speaking TLS when addressed with https', () =>
    assert.rejects(
      connect([url.replace('http', 'https')], {}, 500),
      isErrorWith('ETCD_REFUSED', /does not speak TLS; use http:/),
    ))

  it('is reported when its host name cannot be resolved', async () => {
    // Mock both DNS queries that gRPC makes, so that neither reaches a name server.
    const notFound = () => Promise.reject(Object.assign(new Error('ENOTFOUND'), { code: 'ENOTFOUND' }))
    const mocks = [mock.method(dns, 'lookup', notFound), mock.method(dns, 'resolveTxt', notFound)]
    try {
      await assert.rejects(
        connect([url.replace('127.0.0.1', 'localhost')], {}, 3000),
        isErrorWith('ETCD_UNREACHABLE', /host name cannot be resolved/),
      )
    } finally {
      for (const each of mocks) each.mock.restore()
    }
  })
})
