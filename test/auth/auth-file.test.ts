import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdtemp, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import * as fc from 'fast-check'
import { loadAclFile } from '../../src/auth/acl-file.ts'
import { forEachAuthLine } from '../../src/auth/auth-file.ts'
import { readCaFile } from '../../src/auth/http-caller.ts'
import { loadTokenVerifier } from '../../src/auth/jwt-keys.ts'
import { loadPasswords } from '../../src/auth/password-file.ts'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { loadScramVerifiers } from '../../src/auth/scram/scram-verifier-file.ts'
import { changeUser } from '../../src/auth/user-file.ts'
import { GrapevineError } from '../../core/errors.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { RECEIVE } from '../../src/auth/rule-source.ts'

describe('authentication files', () => {
  let directory = ''
  let path = ''

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-auth-file-'))
    path = join(directory, 'file')
  })
  after(() => rm(directory, { recursive: true }))

  it('are refused if they exceed their size limit or are not regular files', async () => {
    const ports = { clock: new SystemClock(), logger: silentLogger }
    const loaders: readonly (readonly [number, (path: string) => Promise<unknown>])[] = [
      [64, loadPasswords],
      [64, loadAclFile],
      [64, loadScramVerifiers],
      [64, file => changeUser(file, 'a', undefined)],
      [4, readCaFile],
      [4, secretFile => loadTokenVerifier({ secretFile }, undefined, ports)],
      [4, publicKeyFile => loadTokenVerifier({ publicKeyFile }, undefined, ports)],
      [4, jwks => loadTokenVerifier({ jwks }, undefined, ports)],
    ]
    await writeFile(path, '')
    for (const [mib, load] of loaders) {
      await truncate(path, mib * 1024 * 1024 + 1)
      const message = new RegExp(`${path}.* larger than the limit of ${mib} MiB`)
      await assert.rejects(load(path), { code: 'AUTH_FILE_INVALID', message })
      await assert.rejects(load(directory), /not a regular file/)
    }
  })

  it('are refused with their path, without aborting the process, if they do not fit into the heap', async function () {
    this.timeout(120_000)
    const hash = await hashPassword('p', 1)
    const lines = (count: number, line: (index: number) => string): string =>
      Array.from({ length: count }, (_, index) => line(index)).join('')
    for (const [module, loader, contents] of [
      ['password-file', 'loadPasswords', lines(150_000, index => `u${index}:${hash}\n`)],
      ['acl-file', 'loadAclFile', lines(200_000, index => `user u${index}\ntopic d/${index}\n`)],
      ['acl-file', 'loadAclFile', lines(400, index => `topic ${`${index}/`.repeat(10_000)}#\n`)],
    ] as const) {
      await writeFile(path, contents)
      const script = `const { ${loader} } = await import('${import.meta.resolve(`../../src/auth/${module}.ts`)}')
        await ${loader}(process.argv[1]).catch(error => console.log(error.message))`
      const flags = ['--max-old-space-size=64', '--input-type=module', '-e', script, path]
      const { stdout } = await promisify(execFile)(process.execPath, flags)
      assert.match(stdout, new RegExp(`${path}: it needs more than the \\d+ MiB of heap.*max-old-space-size`))
    }
  })

  it('count the patterns and topics of an acl.conf against the heap', async function () {
    this.timeout(120_000)
    const listOf = (count: number, item: (index: number) => string): string[] =>
      Array.from({ length: count }, (_, index) => item(index))
    for (const rules of [
      listOf(10_000, k => `{allow, {user, {re, "^device-${k}-[0-9]+$"}}, all, ["a"]}.`),
      listOf(100, k => `{allow, {user, "${k}"}, all, [${listOf(3000, topic => `"${k}-${topic}"`).join()}]}.`),
    ]) {
      await writeFile(path, rules.join('\n'))
      const script = `const { loadAcl } = await import('${import.meta.resolve('../../src/auth/load-acl.ts')}')
        await loadAcl({ aclFile: process.argv[1], aclFormat: 'emqx' }, { warn() {} }).catch(error => console.log(error.message))`
      const flags = ['--max-old-space-size=48', '--input-type=module', '-e', script, path]
      const { stdout } = await promisify(execFile)(process.execPath, flags)
      assert.match(stdout, /it needs more than the \d+ MiB of heap/)
    }
  })

  it('yield to the event loop while they are parsed', async () => {
    await writeFile(path, 'topic a\n'.repeat(20_000))
    let [count, countAtNextTurn] = [0, Infinity]
    await forEachAuthLine({ path, what: '', key: '' }, () => {
      if (count++ === 0) setImmediate(() => (countAtNextTurn = count))
    })
    assert.ok(countAtNextTurn < count)
  })

  it('have the same content hash as in earlier releases, ignoring comments and blank lines, so that nodes can compare their files', async () => {
    await writeFile(path, '# comment\r\nuser "é"\r\n\r\n topic a ')
    const digest = createHash('sha256')
    await loadAclFile(path, digest)
    const released = createHash('sha256').update(JSON.stringify(['auth.aclFile', 'user "é"', 'topic a']))
    assert.equal(digest.digest('hex'), released.digest('hex'))
  })

  it('are refused for a line of excessive length', async () => {
    await writeFile(path, `topic a\ntopic ${'a'.repeat(70_000)}`)
    await assert.rejects(loadAclFile(path), /line 2: the line is longer than/)
  })

  it('are refused for invalid user names and hash parameters', async () => {
    const hash = await hashPassword('p', 1)
    const argon2 = (costs: string, salt: string, key: string): string =>
      `a:$argon2id$v=19$${costs}$${salt}$${key}`
    for (const [line, fault] of [
      [`a\u0001:${hash}`, /control characters/],
      [`${'é'.repeat(40_000)}:${hash}`, /longer than MQTT allows/],
      ['a:$6$c2FsdA==$c2hvcnQ=', /damaged/],
      [argon2('m=9999999,t=1,p=1', 'A'.repeat(16), 'A'.repeat(32)), /costs of the hash/],
      [argon2('m=64,t=1,p=1', 'AAAA', 'A'.repeat(32)), /damaged/],
      [argon2('m=64,t=1,p=1', 'A'.repeat(16), 'AAAA'), /damaged/],
    ] as const) {
      await writeFile(path, line)
      await assert.rejects(loadPasswords(path), fault)
    }
  })

  it('stay unchanged when an edit would mix password hashes with SCRAM verifiers, or collide with another edit', async () => {
    await writeFile(path, 'a:$7$x\n')
    await assert.rejects(changeUser(path, 'b', 'b:SCRAM-SHA-256$x'), /--scram/)
    await writeFile(`${path}.new`, '')
    await assert.rejects(changeUser(path, 'b', 'b:$7$y'), /file\.new/)
    await assert.rejects(changeUser(join(directory, 'absent'), 'a', undefined), /no such file/)
    assert.equal(await readFile(path, 'utf8'), 'a:$7$x\n')
  })

  it('load as an ACL or fail with an error that names the file, for random content', async () => {
    const words = [
      'user',
      'topic',
      'pattern',
      'read',
      'deny',
      ' ',
      ' ',
      '\t',
      '\n',
      '\r',
      '/',
      '+',
      '#',
      '%c',
      '%u',
      '$',
      'a',
    ]
    const noise = fc.string({
      unit: fc.oneof(
        { arbitrary: fc.constantFrom(...words), weight: 9 },
        fc.string({ unit: 'binary', maxLength: 1 }),
      ),
    })
    const level = fc.constantFrom('a', 'b', '+', '%c', '%u', '', '$a')
    const rule = fc
      .tuple(
        fc.constantFrom('topic', 'pattern'),
        fc.constantFrom('', 'read', 'write', 'readwrite', 'deny'),
        fc.array(level, { minLength: 2, maxLength: 3 }),
        fc.constantFrom('', '/#'),
      )
      .map(([keyword, permission, levels, end]) => `${keyword} ${permission} ${levels.join('/')}${end}`)
    const line = fc.oneof(
      { arbitrary: rule, weight: 12 },
      fc.constant('user a'),
      noise,
      noise.map(text => `topic ${text}`),
    )
    const contents = fc.oneof(
      { arbitrary: fc.array(line).map(lines => lines.join('\n')), weight: 5 },
      fc.uint8Array(),
    )
    const name = fc.constantFrom('a', 'b', 'a/b', '+', '%c')
    const topic = fc.array(fc.constantFrom('a', 'b', '', '$a'), { minLength: 2, maxLength: 4 })
    const outcomes = new Set<string>()
    const property = fc.property(
      contents,
      name,
      fc.option(name, { nil: undefined }),
      topic,
      async (text, clientId, username, levels) => {
        await writeFile(path, text)
        const acl = await loadAclFile(path).catch((error: unknown) => {
          assert.ok(error instanceof GrapevineError && error.code === 'AUTH_FILE_INVALID', String(error))
          assert.ok(error.message.includes(path))
          assert.match(error.message, /line \d+/)
        })
        const isReadable = acl?.judge({ clientId, username }, RECEIVE, levels.join('/')) === true
        outcomes.add(acl === undefined ? 'error' : String(isReadable))
        // A filter that matches a readable topic is never reported as unreadable.
        if (isReadable) assert.ok(acl.mayReadSome({ clientId, username }, `${levels[0]}/#`))
      },
    )
    await fc.assert(property, { seed: 1, numRuns: 500 })
    assert.equal(outcomes.size, 3, 'the generated files must reach every outcome')
  })
})
