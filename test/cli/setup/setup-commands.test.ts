import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { chmod, chown, cp, mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { parseDocument } from 'yaml'
import { createToken, encodeToken, readToken } from '../../../cli/setup/cluster-token.ts'
import { joinCluster } from '../../../cli/setup/set-up-node.ts'
import { loadConfig } from '../../../src/config/load-config.ts'
import { tokenFingerprint } from '../../../src/config/setting-fingerprints.ts'
import { MemberDirectory } from '../../../src/managed-etcd/member-directory.ts'
import { checkVoter } from '../../../src/managed-etcd/preflight.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { reservePorts } from '../../support/free-port-range.ts'
import { eventually } from '../../support/polling.ts'
import { runCli, type CliResult } from '../run-cli.ts'

describe('grapevine init and join', function () {
  this.timeout(90_000)
  let root: string
  let port: number
  let voters: string

  before(async () => {
    assert.ifError(spawnSync('etcd', ['--version']).error)
    port = (await reservePorts(6)).first
    voters = `a=127.0.0.1:${port},b=127.0.0.2:${port + 2},c=localhost:${port + 4}`
  })
  beforeEach(async () => (root = await mkdtemp(join(tmpdir(), "grapevine's setup-"))))
  afterEach(() => rm(root, { recursive: true }))

  const path = (name: string) => join(root, name)
  const read = (name: string) => readFileSync(path(name), 'utf8')
  const certificate = (name: string) => new X509Certificate(read(name))
  const run = (command: string, dir: string, ...flags: string[]) =>
    runCli([command, relative('.', path(dir)), '--token-file', path('token'), ...flags])
  const init = (...flags: string[]) => run('init', 'a', '--node.id', 'a', '--voters', voters, ...flags)
  const initOther = () =>
    run('init', 'other', '--node.id', 'a', '--voters', voters, '--token-file', path('other.token'))
  const joinAs = (id: string, ...flags: string[]) => run('join', id, '--node.id', id, ...flags)
  const configOf = async (id: string) =>
    (await loadConfig({ file: path(`${id}/node.yaml`), env: {}, flags: {} })).config
  const requestOf = async (id: string) => new MemberDirectory(await configOf(id)).readRequest()

  function snapshot(): Record<string, string> {
    const names = readdirSync(root, { recursive: true, encoding: 'utf8' })
    return Object.fromEntries(names.map(name => [name, statSync(path(name)).isFile() ? read(name) : '']))
  }

  async function succeeds(command: Promise<CliResult>): Promise<string> {
    const { code, stdout, stderr } = await command
    assert.equal(code, 0, stderr)
    return stdout + stderr
  }

  /** Also asserts that no file changes, and that no part of a token is printed. */
  async function refuses(command: () => Promise<CliResult>, message: RegExp): Promise<void> {
    const before = snapshot()
    const { code, stderr } = await command()
    assert.notEqual(code, 0)
    assert.match(stderr, message)
    assert.doesNotMatch(stderr, /\w{40}/)
    assert.deepEqual(snapshot(), before)
  }

  async function assertFounderMatchesToken(): Promise<void> {
    const { authorities, adminToken } = await readToken(path('token'))
    assert.equal(read('a/etcd/ca.pem'), authorities.etcd.cert)
    assert.equal((await configOf('a')).admin.token, adminToken)
    await checkVoter(await configOf('a'), Date.now())
    assert.equal(await requestOf('a'), 'init')
  }

  describe('--tls-san', () => {
    const names = (id: string) => certificate(`${id}/tls/node.pem`).subjectAltName?.split(', ').slice(4)

    it('adds names to every certificate, and renewals keep each once', async () => {
      await succeeds(init('--tls-san', 'MQTT.example.test.', '--tls-san', '[fd00::5]'))
      await succeeds(joinAs('b', '--tls-san', '192.0.2.5'))
      const expected = ['DNS:mqtt.example.test', 'IP Address:FD00:0:0:0:0:0:0:5', 'IP Address:192.0.2.5']
      assert.ok(certificate('a/tls/node.pem').checkHost('mqtt.example.test'))
      assert.deepEqual(names('b'), expected)
      await succeeds(run('join', 'b', '--renew', '--tls-san', '*.example.test'))
      await succeeds(run('join', 'b', '--renew'))
      assert.deepEqual(names('b'), [...expected, 'DNS:*.example.test'])
      assert.doesNotMatch(certificate('b/etcd/node.pem').subjectAltName!, /example/)
    })

    it('refuses anything but one name or address', async () => {
      for (const name of [
        '',
        'a,b',
        'lb:8883',
        'mqtts://lb',
        '10.0.0.256',
        'a..b',
        'bücher.test',
        'fe80::1%lo',
      ])
        await refuses(() => init('--tls-san', name), /--tls-san must be/)
    })
  })

  describe('--settings-from', () => {
    const joinFromA = () => joinAs('b', '--settings-from', path('a/node.yaml'))

    async function initAndEdit(changes: Record<string, unknown>): Promise<void> {
      await succeeds(init())
      const document = parseDocument(read('a/node.yaml'))
      for (const [key, value] of Object.entries(changes)) {
        if (value === undefined) document.deleteIn(key.split('.'))
        else document.setIn(key.split('.'), value)
      }
      await writeFile(path('a/node.yaml'), String(document))
    }

    it('takes the settings of another node, with the paths and addresses of this one', async () => {
      const token = 'the-replaced-admin-token'
      const tlsOf = (id: string) => ({
        certFile: path(`${id}/tls/node.pem`),
        keyFile: path(`${id}/tls/node.key`),
      })
      await initAndEdit({
        'admin.token': token,
        'node.zone': 'rack-1',
        'auth.aclFile': path('a/acl'),
        'auth.postgres': {
          url: 'postgres://mqtt@localhost/mqtt',
          query: 'SELECT * FROM users WHERE username = $1',
          tls: {},
        },
        'mqtt.proxyProtocol': ['192.0.2.5'],
        'mqtt.listeners': [{ name: 'extra', host: '127.0.0.1', port: 8884, tls: tlsOf('a') }],
        'limits.flappingBanMs': '5m',
        'queues.declared': [{ name: 'jobs', filters: ['jobs/#'], maxBytes: '1MB' }],
        rules: [{ name: 'quiet', filters: ['debug/#'], drop: true }],
        connectors: [{ name: 'out', type: 'http', filters: ['out/#'], url: 'http://localhost/in' }],
      })
      const output = await succeeds(joinFromA())
      assert.match(
        output,
        /Settings taken from .*mqtt\.proxyProtocol.*admin\.token.*\nNot taken.*: node\.zone\.\nCopy .*b\/acl\n/,
      )
      assert.ok(!output.includes(token))
      const [a, b] = [await configOf('a'), await configOf('b')]
      for (const section of ['limits', 'queues', 'rules', 'connectors'] as const)
        assert.deepEqual(b[section], a[section])
      assert.deepEqual(b.auth, { ...a.auth, aclFile: path('b/acl') })
      const own = { host: '127.0.0.2', tls: tlsOf('b') }
      assert.partialDeepStrictEqual(b, {
        node: { id: 'b', dataDir: path('b/data') },
        mqtt: { enabled: false, proxyProtocol: ['192.0.2.5'], tls: { host: own.host }, listeners: [own] },
        admin: { ...own, token },
      })
      assert.equal(b.node.zone, undefined)
      await checkVoter(b, Date.now())
      assert.ok(
        read('b/admin.env').includes(`_URL=https://127.0.0.2:8080\nexport GRAPEVINE_ADMIN__TOKEN=${token}\n`),
      )
    })

    it('does not report overridden keys as taken, or ask to remove a voter that has only moved', async () => {
      await initAndEdit({})
      const moved = voters.replace('127.0.0.2', '127.0.0.4')
      const output = await succeeds(joinAs('b', '--settings-from', path('a/node.yaml'), '--voters', moved))
      assert.equal((await configOf('b')).coordination.etcd.managed.voters.join(), moved)
      assert.doesNotMatch(output, /Settings taken from .*voters/)
      assert.match(output, /etcd remove NODE" for each id that is no longer in it/)
    })

    it('does not restore an admin token that was removed', async () => {
      await initAndEdit({ 'admin.token': undefined, 'admin.operators': ['alice=the-token-of-alice'] })
      await succeeds(joinFromA())
      const { adminToken } = await readToken(path('token'))
      assert.ok(!(read('b/node.yaml') + read('b/admin.env')).includes(adminToken))
      assert.match(await succeeds(joinAs('c')), /initial settings and admin token[^]*--settings-from/)
      assert.equal(
        read('c/data/admin-tokens'),
        `${await tokenFingerprint('grapevine', adminToken)} initial\n`,
      )
    })

    it('refuses a missing file, an empty one, that of another cluster, and --renew', async () => {
      await initAndEdit({ 'node.cluster': 'other' })
      await refuses(joinFromA, /does not belong to the cluster "grapevine"/)
      await refuses(() => joinAs('b', '--settings-from', '/dev/null'), /does not belong/)
      await refuses(() => joinAs('b', '--settings-from', path('none')), /no such file/)
      await refuses(() => run('join', 'a', '--renew', '--settings-from', 'x'), /remove --settings-from/)
    })
  })

  it('write secured configurations with absolute paths, of which only the first founds a cluster', async () => {
    assert.match(
      await succeeds(init('--node.cluster', 'plant')),
      /grapevine join .* --node.id c --token-file token/,
    )
    await assertFounderMatchesToken()
    for (const id of ['b', 'c']) {
      await succeeds(joinAs(id, '--node.dataDir', relative('.', path(`${id}-data`))))
      const config = await configOf(id)
      assert.partialDeepStrictEqual(config, {
        node: { id, cluster: 'plant', dataDir: path(`${id}-data`) },
        mqtt: { enabled: false, tls: { port: 8883 } },
        auth: { anonymous: false, directory: true },
        admin: { token: (await configOf('a')).admin.token, tls: { keyFile: path(`${id}/tls/node.key`) } },
      })
      await checkVoter(config, Date.now())
      assert.equal(await requestOf(id), undefined)
    }
    assert(certificate('b/etcd/node.pem').checkIP('127.0.0.1'), 'the source address of a loopback voter')
    const script = '. "$0" && echo "$GRAPEVINE_ADMIN_CA"'
    assert.equal(String(execFileSync('sh', ['-c', script, path('b/admin.env')])).trim(), path('b/tls/ca.pem'))
  })

  it('keep secrets private, and the CA keys only in the token', async () => {
    await mkdir(path('b'), { mode: 0o755 })
    assert.doesNotMatch((await succeeds(init())) + (await succeeds(joinAs('b'))), /\w{40}/)
    const files = Object.entries(snapshot())
    for (const [name] of files)
      if (name !== 'a/data/etcd/request') assert.equal(statSync(path(name)).mode & 0o077, 0, name)
    assert.deepEqual(
      files.filter(([, text]) => text.includes(read('token').slice(20, 60))).map(([name]) => name),
      ['token'],
    )
    const keys = new Set(
      files.flatMap(([, text]) => text.match(/-+BEGIN PRIVATE KEY[^]*?END PRIVATE KEY-+/g) ?? []),
    )
    assert.equal(keys.size, 4)
    for (const ca of ['etcd', 'tls']) {
      for (const key of keys) assert(!certificate(`a/${ca}/ca.pem`).checkPrivateKey(createPrivateKey(key)))
      assert(!certificate(`b/${ca}/node.pem`).ca)
      for (const own of ['etcd', 'tls']) {
        const { status } = spawnSync('openssl', [
          'verify',
          '-x509_strict',
          '-CAfile',
          path(`a/${ca}/ca.pem`),
          path(`b/${own}/node.pem`),
        ])
        assert.equal(status === 0, own === ca)
      }
    }
    await chmod(path('token'), 0o644)
    assert.match(await succeeds(joinAs('c')), /other users can read/)
  })

  it('repeat the paths of the first node in the printed join commands', async () => {
    const output = await succeeds(init('--node.dataDir', path('data')))
    const script = `grapevine() { printf '%s\\n' "$@"; }; ${/grapevine join .*/.exec(output)?.[0] ?? ''}`
    assert(String(execFileSync('sh', ['-c', script])).includes(`--node.dataDir\n${path('data')}\n`))
  })

  it('keep the certificate for MQTT and HTTPS within the 825 days that Apple devices accept', async () => {
    await succeeds(init())
    const days = ({ validFrom, validTo }: X509Certificate) =>
      (Date.parse(validTo) - Date.parse(validFrom)) / 86_400_000
    assert(days(certificate('a/tls/node.pem')) < 825)
    assert(days(certificate('a/etcd/node.pem')) > 3650)
  })

  it('refuse to write into the directory of another user, as under sudo', async function () {
    if (process.getuid?.() !== 0) this.skip()
    await succeeds(init())
    await mkdir(path('b'))
    await chown(path('b'), 1234, 1234)
    await refuses(() => joinAs('b'), /as the owner of/)
    await refuses(() => joinAs('c', '--node.dataDir', path('b')), /as the owner of/)
  })

  it('issue no certificate while the clock is days behind the token', async () => {
    await writeFile(
      path('token'),
      encodeToken(createToken('plant', voters.split(','), Date.now() + 2 * 86_400_000)),
    )
    await refuses(() => joinAs('b'), /set the clock/)
  })

  it('issue no certificate while the clock is days ahead of a running voter', async () => {
    await succeeds(init())
    const url = `https://127.0.0.1:${port}`
    const flags = `--listen-client-urls ${url} --advertise-client-urls ${url} --listen-peer-urls http://127.0.0.1:${port + 1}
      --client-cert-auth --trusted-ca-file ca.pem --cert-file node.pem --key-file node.key`
    const etcd = spawn('etcd', flags.split(/\s+/), { cwd: path('a/etcd'), stdio: 'ignore' })
    const exited = once(etcd, 'exit')
    const clock = Object.assign(new SystemClock(), { wallNow: () => Date.now() + 2 * 86_400_000 })
    const options = { dir: path('b'), tokenFile: path('token'), flags: { 'node.id': 'b' } }
    try {
      await eventually(async () => {
        await rm(path('b'), { recursive: true, force: true })
        await assert.rejects(joinCluster(options, clock), /check the clocks/)
      })
    } finally {
      etcd.kill('SIGKILL')
      await exited
    }
  })

  it('read a piped token without reopening the pipe, which fails under sudo -u', async () => {
    await succeeds(init())
    await succeeds(
      runCli(['join', path('b'), '--node.id', 'b', '--token-file', '/dev/stdin'], {}, read('token')),
    )
  })

  it('accept a token in UTF-16, as PowerShell writes it', async () => {
    await succeeds(init())
    await writeFile(path('token'), `\ufeff${read('token')}`, 'utf16le')
    await succeeds(joinAs('b'))
  })

  it('do not print a token that is given as an argument', async () => {
    await succeeds(init())
    await refuses(() => joinAs('b', read('token').trim()), /\[cluster token\]/)
  })

  it('renew the etcd certificate after the operator has deleted the tls folder', async () => {
    await succeeds(init())
    await succeeds(joinAs('d', '--host', '127.0.0.4'))
    await rm(path('d/tls'), { recursive: true })
    assert.match(await succeeds(run('join', 'd', '--renew')), /renewed .*etcd.node.pem/)
  })

  it('refuse a token file among the files of the node', async () => {
    await mkdir(path('a'))
    await symlink(path('a'), path('link'))
    for (const file of ['a/token', 'link/token', 'data/token'])
      await refuses(
        () => init('--token-file', path(file), '--node.dataDir', path('data')),
        /must not store the token/,
      )
  })

  it('refuse a wrong or truncated token, and accept one with line breaks', async () => {
    await refuses(() => joinAs('b'), /CLUSTER_TOKEN_INVALID.*ENOENT/)
    await succeeds(init())
    const token = read('token')
    await refuses(() => joinAs('b', '--token-file', token), /not the token itself/)
    for (const [text, message] of [
      ['', /not a cluster token/],
      [read('a/tls/node.key'), /not a cluster token/],
      [token.slice(0, 500), /truncated/],
      [token.slice(0, -2), /truncated/],
      [token.replace('.ey', '.ez'), /damaged/],
      [token.replace('.1.', '.2.'), /newer Grapevine/],
    ] as const) {
      await writeFile(path('token'), text)
      await refuses(() => joinAs('b'), message)
    }
    await writeFile(path('token'), token.replace(/.{76}/g, '$&\r\n'))
    await succeeds(joinAs('b'))
  })

  it('refuse wrong arguments', async () => {
    await refuses(() => init('--node.id', 'd'), /--voters must list --node.id/)
    await refuses(() => init('--voters', 'a=127.0.0.1'), /--voters.*3 or 5/)
    await refuses(() => init('--node.dataDir', path('a')), /data directory must not contain/)
    await refuses(() => init('--token-file', path('missing/token')), /SETUP_FAILED: ENOENT/)
    await succeeds(init())
    await refuses(() => run('join', 'b'), /--node.id is required/)
    await refuses(() => joinAs('d'), /d is not among the voters.*--host/)
    await refuses(() => joinAs('d', '--host', '0.0.0.0'), /--host must be/)
    await refuses(() => joinAs('b', '--host', '127.0.0.9'), /b is a voter at 127.0.0.2/)
  })

  it('need the etcd program on voters only', async () => {
    const missing = ['--coordination.etcd.managed.program', path('no-etcd')]
    await refuses(() => init(...missing), /ETCD_NOT_FOUND/)
    await succeeds(init())
    await refuses(() => joinAs('b', ...missing), /ETCD_NOT_FOUND/)
    await succeeds(joinAs('d', '--host', '127.0.0.4', ...missing))
  })

  it('overwrite nothing when they run twice, even at the same time', async () => {
    assert.deepEqual((await Promise.all([init(), init()])).map(({ code }) => code).sort(), [0, 1])
    await assertFounderMatchesToken()
    await succeeds(joinAs('b'))
    await refuses(init, /already set up/)
    await refuses(() => joinAs('b'), /already set up/)
    await rm(path('b/node.yaml'))
    await refuses(() => joinAs('b'), /not empty/)
  })

  it('found no second cluster on a replaced machine', async () => {
    const data = ['--node.dataDir', path('data')]
    await succeeds(init(...data))
    await rm(path('a'), { recursive: true })
    await refuses(init, /token already exists.*grapevine join/)
    const voter = createServer(socket => socket.destroy()).listen(port + 3, '127.0.0.2')
    await once(voter, 'listening')
    await refuses(initOther, /CLUSTER_CONFLICT: b already listens/).finally(() => voter.close())
    await succeeds(joinAs('a', ...data))
    assert.equal(await requestOf('a'), undefined)
  })

  it('can be repeated after a failure, and keep the token', async () => {
    await writeFile(path('file'), '')
    const unusable = ['--node.dataDir', path('file/data')]
    assert.match((await init(...unusable)).stderr, /SETUP_FAILED: ENOTDIR/)
    assert.match((await joinAs('b', ...unusable)).stderr, /SETUP_FAILED: ENOTDIR/)
    assert(!existsSync(path('a/node.yaml')) && !existsSync(path('b/node.yaml')))
    await succeeds(initOther())
    await refuses(() => init('--token-file', path('other.token')), /already exists/)
    await refuses(() => init('--node.cluster', 'renamed'), /already exists/)
    await refuses(() => run('init', 'b', '--node.id', 'b', '--voters', voters), /not empty/)
    const token = read('token')
    await succeeds(init())
    await succeeds(joinAs('b'))
    assert.equal(read('token'), token)
    await assertFounderMatchesToken()
  })

  it('can be repeated after an interruption before the token was written', async () => {
    await succeeds(init())
    for (const loseToken of [() => rm(path('token')), () => writeFile(path('token'), '')]) {
      await rename(path('a/node.yaml'), path('a/unfinished-init'))
      await loseToken()
      await succeeds(init())
      await assertFounderMatchesToken()
    }
  })

  it('accept the token after all voters have changed', async () => {
    await succeeds(init())
    const current = ['x', 'y', 'z'].map((id, index) => `${id}=127.0.0.${7 + index}:${port}`)
    await succeeds(joinAs('x', '--voters', current.join()))
    assert.deepEqual((await configOf('x')).coordination.etcd.managed.voters, current)
    await checkVoter(await configOf('x'), Date.now())
  })

  it('renew only the certificates that the token issued', async () => {
    await succeeds(init())
    await succeeds(initOther())
    await succeeds(joinAs('d', '--host', '127.0.0.4'))
    const renew = async (id: string): Promise<string[]> => {
      const before = snapshot()
      await succeeds(run('join', id, '--renew'))
      return Object.entries(snapshot())
        .flatMap(([name, text]) => (text === before[name] ? [] : name))
        .sort()
    }
    await refuses(() => run('join', 'other', '--renew'), /CLUSTER_TOKEN_INVALID.*did not issue/)
    assert.deepEqual(await renew('d'), ['d/etcd/node.pem', 'd/tls/node.pem'])
    assert(certificate('d/tls/node.pem').checkIP('127.0.0.4'))
    await cp(path('other/tls'), path('a/tls'), { recursive: true })
    await writeFile(path('a/node.yaml'), read('a/node.yaml').replaceAll('127.0.0.1', '127.0.0.9'))
    assert.deepEqual(await renew('a'), ['a/etcd/node.pem'])
    await checkVoter(await configOf('a'), Date.now())
  })
})
