import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash, pbkdf2Sync } from 'node:crypto'
import { readFile, truncate, writeFile } from 'node:fs/promises'
import { hash as bcrypt } from '@node-rs/bcrypt'
import { hashPassword, isPasswordOf, parseStoredHash } from '../../src/auth/password-hash.ts'
import { readImport, type ImportSource } from '../../cli/directory/read-import.ts'
import type { UserRecord } from '../../core/ports/directory.ts'
import { runCli } from '../cli/run-cli.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { allow, api, login, loginCode, mayPublish, PASSWORD } from './support.ts'

const HEADER = 'user_id,password_hash,salt,is_superuser\n'
const SHA256 = { format: 'emqx', hash: 'sha256', 'salt-position': 'prefix' } as const
const DYNSEC = { format: 'dynsec' } as const
const SALTED = hash('sha256', `salt${PASSWORD}`)
const row = (name: string): string => `${name},${SALTED},salt,false\n`

describe('grapevine users import', function () {
  this.timeout(180_000)
  const { path, configOf, start } = inProcessNodes()

  async function read(contents: string | object, source: Omit<ImportSource, 'file'>) {
    await writeFile(path('input'), typeof contents === 'string' ? contents : JSON.stringify(contents))
    return readImport({ ...source, file: path('input') }, new Set())
  }

  async function assertVerifies(user: UserRecord | undefined, password = PASSWORD): Promise<void> {
    const parsed = parseStoredHash(user?.passwordHash ?? '')
    if (typeof parsed === 'string') assert.fail(parsed)
    assert.equal(await isPasswordOf(parsed, Buffer.from(password)), true)
    assert.equal(await isPasswordOf(parsed, Buffer.from('wrong')), false)
  }

  it("imports Mosquitto's files all or nothing, and exports the result", async () => {
    const node = await start(configOf('a', { auth: { directory: true, anonymous: true } }))
    const run = (...args: string[]) => runCli(['users', ...args, '--admin', node.adminUrl])
    execFileSync('mosquitto_passwd', ['-c', '-b', path('passwords'), 'ann', PASSWORD])
    await writeFile(
      path('acl'),
      'topic public\nuser ann\ntopic a/#\ntopic deny a/secret\npattern write own/%u\n',
    )
    await writeFile(path('broken'), `${await readFile(path('passwords'), 'utf8')}bob:plain\n`)
    const options = ['--format', 'mosquitto', '--acl', path('acl')]

    const refused = await run('import', path('broken'), ...options)
    assert.equal(refused.code, 2)
    assert.match(refused.stderr, /nothing was imported.*line 2/)
    assert.match(
      (await run('import', path('passwords'), ...options, '--dry-run')).stdout,
      /would import 1 user/,
    )
    for (const kind of ['users', 'roles']) assert.equal((await api(node, 'GET', kind))['total'], 0)

    assert.match((await run('import', path('passwords'), ...options)).stdout, /imported 1 user and 2 roles/)
    const [ann, anonymous] = [await login(node, 'ann'), await login(node, '')]
    for (const topic of ['a/1', 'a/secret', 'own/ann', 'own/bob', 'public']) {
      assert.equal(await mayPublish(ann, topic), ['a/1', 'own/ann'].includes(topic), topic)
      assert.equal(await mayPublish(anonymous, topic), topic === 'public', topic)
    }
    await assertVerifies((await read((await run('export')).stdout, { format: 'grapevine' })).users.get('ann'))
    assert.match(
      (await run('import', path('input'), '--format', 'grapevine')).stdout,
      /0 roles\nskipped 1 existing/,
    )
  })

  it('pins the client ids of the users that have none in the file', async () => {
    const node = await start(configOf('a', { auth: { directory: true } }))
    const passwordHash = `$sha256$prefix$$${hash('sha256', PASSWORD)}`
    const users = [
      { name: 'ann', passwordHash },
      { name: 'bob', passwordHash, clientIds: ['own'] },
    ]
    await writeFile(path('input'), JSON.stringify({ roles: [], users }))
    const options = ['--format', 'grapevine', '--client-id', '${username}', '--admin', node.adminUrl]
    assert.match((await runCli(['users', 'import', path('input'), ...options])).stdout, /imported 2 users/)
    for (const [user, clientId, code] of [
      ['ann', 'ann', 0],
      ['ann', 'own', 0x85],
      ['bob', 'own', 0],
      ['bob', 'bob', 0x85],
    ] as const)
      assert.equal(await loginCode(node, user, { clientId }), code, `${user} as ${clientId}`)
  })

  it('reads the file that mosquitto_ctrl creates', async () => {
    execFileSync('mosquitto_ctrl', ['dynsec', 'init', path('dynsec.json'), 'admin', PASSWORD])
    const { users } = await readImport({ ...DYNSEC, file: path('dynsec.json') }, new Set())
    await assertVerifies(users.get('admin'))
    assert.deepEqual(users.get('admin')?.roles, ['admin'])
  })

  it('flattens dynamic-security groups, orders rules by priority, and renames a role that would apply to everyone', async () => {
    const acls = [
      { acltype: 'subscribePattern', topic: 'a/#', priority: 9, allow: true },
      { acltype: 'publishClientReceive', topic: '#', allow: true },
      { acltype: 'publishClientReceive', topic: 'a/secret', allow: false },
      { acltype: 'publishClientSend', topic: '#', priority: 1, allow: false },
      { acltype: 'publishClientSend', topic: 'a/%u', priority: 2, allow: true },
    ]
    const file = {
      changeIndex: 1,
      defaultACLAccess: { publishClientReceive: true, unsubscribe: true },
      clients: [{ username: 'ann', clientid: 'lamp', disabled: true }],
      groups: [{ groupname: 'all', roles: [{ rolename: 'anonymous' }], clients: [{ username: 'ann' }] }],
      roles: [{ rolename: 'anonymous', acls }],
    }
    const { users, roles } = await read(file, DYNSEC)
    assert.partialDeepStrictEqual(users.get('ann'), {
      roles: ['dynsec-anonymous'],
      clientIds: ['lamp'],
      disabled: true,
    })
    const acl = [
      allow('a/${username}', 'publishClientSend'),
      { ...allow('#', 'publishClientSend'), permission: 'deny' },
      allow('#', 'publishClientReceive'),
      { ...allow('a/secret', 'publishClientReceive'), permission: 'deny' },
      allow('a/#', 'subscribePattern'),
    ]
    assert.deepEqual([...roles], [['dynsec-anonymous', { acl }]])
  })

  it('extends a leading wildcard to $SYS only in a file of Mosquitto 2.0, or in a denial', async () => {
    const encoded = await hashPassword(PASSWORD, 101)
    const [, , , salt, password] = encoded.split('$')
    for (const [secret, topics, note] of [
      [{ encoded_password: encoded }, ['#', '#'], /^$/],
      [{ salt, password, iterations: 101 }, [undefined, undefined], /also allows \$SYS/],
      [{}, ['#', undefined], /^stricter: .* neither \$SYS/],
    ] as const) {
      const acls = [
        { acltype: 'subscribePattern', topic: '#', allow: true },
        { acltype: 'unsubscribePattern', topic: '#', allow: false },
      ]
      const defaultACLAccess = { publishClientReceive: true, unsubscribe: true }
      const file = {
        defaultACLAccess,
        clients: [{ username: 'a', ...secret }],
        roles: [{ rolename: 'r', acls }],
      }
      const { roles, notes } = await read(file, DYNSEC)
      assert.deepEqual(
        roles.get('r')?.acl.map(rule => (rule as { topic?: string }).topic),
        topics,
      )
      assert.match([...notes].join(), note)
    }
  })

  it("reads EMQX's PBKDF2 hashes", async () => {
    for (const [digest, length] of [
      ['sha256', 32],
      ['sha512', 20],
    ] as const) {
      const key = pbkdf2Sync(PASSWORD, 'c0ffee', 4096, length, digest).toString('hex')
      const source = { format: 'emqx', hash: 'pbkdf2', digest, iterations: '4096' } as const
      await assertVerifies((await read(`${HEADER}a,${key},c0ffee,false`, source)).users.get('a'))
    }
  })

  it("refuses a denial that cannot work in a user's or a role's rules", async () => {
    const node = await start(configOf('a', { auth: { directory: true } }))
    const acl = [{ ...allow('$share/g/a'), permission: 'deny' }]
    for (const target of ['users/ann', 'roles/reader'])
      assert.match(JSON.stringify(await api(node, 'PUT', target, { acl })), /rule 1, .* cannot work/)
    await assert.rejects(
      read({ users: [{ name: 'ann', acl }] }, { format: 'grapevine' }),
      /entry 1 of users: rule 1/,
    )
  })

  for (const [form, csv] of Object.entries({
    'another letter case': `User ID,PASSWORD_HASH,Salt\nann,${SALTED},salt`,
    'stray spaces': `user_id, password_hash, salt\n ann\u00a0, "${SALTED}" , salt \n`,
    'a delimiter hint and empty columns': `sep=;\nuser_id;password_hash;salt;;\nann;${SALTED};salt;\n;;;;\n`,
    'plain passwords': `user_id,password\nann,${PASSWORD}`,
  }))
    it(`reads a CSV file with ${form}`, async () => {
      const source = csv.includes(SALTED) ? SHA256 : ({ format: 'emqx' } as const)
      await assertVerifies((await read(csv, source)).users.get('ann'))
    })

  it('names a column that it ignores', async () => {
    const { notes } = await read(`user_id,password_hash,slat\nann,${SALTED},salt`, SHA256)
    assert.match([...notes].join(), /"slat" was ignored/)
  })

  it('refuses an ACL file only if it would decide differently', async () => {
    const source = { format: 'mosquitto', acl: path('acl') } as const
    await writeFile(source.acl, 'pattern deny a/%u/secret\nuser ann\ntopic a/bob/#\n')
    await read('', source)
    await writeFile(source.acl, 'topic a/#\npattern deny a/secret\n')
    await read('', source)
    await writeFile(source.acl, 'pattern deny a/%u/secret\nuser ann\ntopic a/#\n')
    await assert.rejects(read('', source), /"a\/#" of user "ann" overrides/)
    await writeFile(source.acl, 'pattern a/%u\nuser x/y\ntopic b\n')
    await assert.rejects(read('', source), /grants nothing to "x\/y"/)
  })

  it("refuses tenants' users where tenants are not enforced", async () => {
    const source = await start(configOf('a', { auth: { directory: true, tenants: true } }))
    await api(source, 'PUT', 'tenants/acme', {})
    await api(source, 'PUT', 'users/acme:admin', { superuser: true })
    const exported = (await runCli(['users', 'export', '--admin', source.adminUrl])).stdout
    const target = await start(configOf('b', { auth: { directory: true } }))
    for (const [file, code] of [
      [exported, 2],
      ['{"users":[{"name":"acme:admin","superuser":true}]}', 2],
      ['{"users":[{"name":"00:1b:44:11:3a:b7"}]}', 0],
      ['{"tenants":false,"users":[{"name":"urn:lamp"}]}', 0],
    ] as const) {
      await writeFile(path('input'), file)
      const args = ['users', 'import', path('input'), '--format', 'grapevine', '--admin', target.adminUrl]
      assert.equal((await runCli(args)).code, code, file)
    }
    assert.equal((await api(target, 'GET', 'users/acme:admin')).status, 404)
  })

  it("reads EMQX's CSV with a BOM, CRLF, semicolons and quotes", async () => {
    const csv = `\ufeffuser_id;password_hash;salt;is_superuser\r\n\r\n"a;""b";${SALTED};salt;TRUE\r\nc,d;${SALTED};salt;`
    const { users } = await read(csv, SHA256)
    assert.deepEqual(
      Array.from(users, ([name, { superuser }]) => [name, superuser]),
      [
        ['a;"b', true],
        ['c,d', false],
      ],
    )
    await assertVerifies(users.get('c,d'))
  })

  it("verifies the example hash in EMQX's manual", async () => {
    const example =
      'b6c743545a7817ae8c8f624371d5f5f0373234bb0ff36b8ffbf19bce0e06ab75,de1024f462fb83910fd13151bd4bd235'
    await assertVerifies((await read(`${HEADER}a,${example},false`, SHA256)).users.get('a'), 'mypassword3')
  })

  it("reads EMQX's JSON with bcrypt, and with a salt suffix", async () => {
    const suffixed = [{ user_id: 'a', password_hash: hash('sha256', `${PASSWORD}salt`), salt: 'salt' }]
    await assertVerifies((await read(suffixed, { ...SHA256, 'salt-position': 'suffix' })).users.get('a'))
    for (const version of ['$2a', '$2b', '$2y']) {
      const entries = [{ user_id: 'a', password_hash: version + (await bcrypt(PASSWORD, 4)).slice(3) }]
      await assertVerifies((await read(entries, { format: 'emqx', hash: 'bcrypt' })).users.get('a'))
    }
  })

  for (const [contents, source, expected] of [
    [HEADER + row('a') + row('b') + row('a'), SHA256, /line 4: "a" is also in line 2/],
    [`${HEADER}${row('a')}b,12,salt,false\n${row('c')}`, SHA256, /line 3: .* damaged/],
    [`${HEADER}a,b\n`, SHA256, /line 2: expected 4 fields/],
    [`${HEADER}"a,b\n`, SHA256, /line 2: a quoted field/],
    [row('a'), SHA256, /line 1: expected the header/],
    [HEADER + row('a'), { format: 'emqx' }, /does not name its algorithm/],
    [HEADER + row('a'), { ...SHA256, role: ['none'] }, /"none" is not defined/],
    ['', { format: 'mosquitto' }, /no users/],
    ['{\n"clients": [] []', DYNSEC, /line 2: the file is not valid JSON/],
    ['[{"user_id": ",]"},\n{"user_id": "b"},\n]', SHA256, /line 2: JSON allows no comma/],
    [HEADER + row('a'), { format: 'emqx', hash: 'pbkdf2' }, /pbkdf2 with --digest and --iterations/],
    [
      { roles: [{ rolename: 'r', acls: [{ acltype: 'publishClientSend', topic: '%u', allow: true }] }] },
      DYNSEC,
      /entry 1 of roles: Mosquitto 2.0 reads .* "changeIndex"/,
    ],
    [{ clients: [null] }, DYNSEC, /entry 1 of clients/],
    [`user_id,password_hash,namespace\na,${SALTED},acme`, SHA256, /line 2: .* leave its namespace/],
    ['user_id,password_hash,salt,Salt', SHA256, /salt occurs twice/],
    [{ clients: [{ username: 'a', clientid: 'a*' }] }, DYNSEC, /allows other ids/],
    [{ users: [{ name: 'a', disable: true }] }, { format: 'grapevine' }, /not a known field/],
  ] as const)
    it(`refuses a file with: ${expected.source}`, () => assert.rejects(read(contents, source), expected))

  it('refuses a file of the size of a million users without reading it, and names the alternative', async () => {
    await writeFile(path('huge'), '')
    await truncate(path('huge'), 1_000_000 * row('device-1').length)
    await assert.rejects(readImport({ ...SHA256, file: path('huge') }, new Set()), /100000 users.*PostgreSQL/)
  })

  it('writes nothing if a later batch names an unknown tenant or exceeds its quota', async () => {
    const node = await start(configOf('a', { auth: { directory: true, tenants: true } }))
    await api(node, 'PUT', 'tenants/acme', { usersMax: 1000 })
    const rows = Array.from({ length: 1000 }, (_, i) => row(`acme:${i}`)).join('')
    const options = [
      '--format',
      'emqx',
      '--hash',
      'sha256',
      '--salt-position',
      'prefix',
      '--admin',
      node.adminUrl,
    ]
    for (const [last, expected] of [
      ['00:1b:44', /line 1002: there is no tenant "00"/],
      ['acme:extra', /line 1002: .*usersMax/],
    ] as const) {
      await writeFile(path('input'), HEADER + rows + row(last))
      assert.match((await runCli(['users', 'import', path('input'), ...options])).stderr, expected)
      assert.equal((await api(node, 'GET', 'users'))['total'], 0)
    }
  })
})
