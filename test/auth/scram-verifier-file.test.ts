import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadScramVerifiers } from '../../src/auth/scram/scram-verifier-file.ts'
import { formatVerifier } from '../../src/auth/scram/scram-verifier.ts'
import { changeUser } from '../../src/auth/user-file.ts'
import { parseConfig } from '../../src/config/parse-config.ts'
import { GrapevineError } from '../../core/errors.ts'
import { loadAccess } from '../../src/node/wiring/load-access.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { ScramClient } from '../support/scram-client.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { challengeOf, methodFor, stepOf, verifierOf } from './scram-attempt.ts'

describe('SCRAM verifier file', () => {
  const text = formatVerifier(verifierOf('secret'))
  let directory = ''
  let file = ''

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-scram-'))
    file = join(directory, 'users')
  })
  after(() => rm(directory, { recursive: true }))

  async function load(contents: string | Uint8Array): ReturnType<typeof loadScramVerifiers> {
    await writeFile(file, contents)
    return loadScramVerifiers(file)
  }

  it('loads every user, skipping comments and empty lines', async () => {
    const other = verifierOf('hunter2', 5000, 24)
    const verifiers = await load(
      `\ufeff# users\r\n\r\nalice:${text}\r\n  \n#bob:${text}\nb:o:b:${formatVerifier(other)}\nIngo Müller:${text}`,
    )
    assert.deepEqual(
      [...verifiers].map(([name, verifier]) => `${name} ${formatVerifier(verifier)}`),
      [`alice ${text}`, `b:o:b ${formatVerifier(other)}`, `Ingo Müller ${text}`],
    )
  })

  it('may have UTF-16LE encoding, CRLF line endings, trailing white space and indented comments', async () => {
    const lines = `# users\nalice:${text}\nIngo Müller:${text}\n`
    for (const contents of [
      Buffer.from(`\ufeff${lines}`, 'utf16le'),
      lines.replaceAll('\n', ' \t\r\n'),
      lines.replace('# users', '  # users'),
      lines.replaceAll('\n', '\u00a0\n'),
    ]) {
      assert.deepEqual([...(await load(contents)).keys()], ['alice', 'Ingo Müller'])
    }
  })

  it('lets its users log in', async () => {
    const method = methodFor(Object.fromEntries(await load(`alice:${text}\n`)))
    const client = new ScramClient('alice', 'secret')
    const exchange = method.begin('c')
    assert.equal(stepOf(exchange, client.final(challengeOf(exchange, client.first))).type, 'success')
  })

  it('may be empty', async () => {
    assert.equal((await load('')).size, 0)
    assert.equal((await load('# nobody yet\n')).size, 0)
  })

  it('normalizes user names with SASLprep', async () => {
    assert.deepEqual([...(await load(`Ⅸ:${text}`)).keys()], ['IX'])
  })

  for (const [what, contents, line, fault] of [
    ['no verifier', 'bob', 3, /expected <user name>:SCRAM-SHA-256/],
    ['a plain password', 'bob:secret', 3, /expected <user name>:SCRAM-SHA-256/],
    ['no user name', `:${text}`, 3, /user name is empty/],
    ['a space after the user name', `bob :${text}`, 3, /white space/],
    ['a control character', `b\u0007b:${text}`, 3, /control characters/],
    ['a broken salt', `bob:${text.replace(/:[^$]+/, ':???')}`, 3, /salt is not base64/],
    ['too few iterations', `bob:${text.replace('4096', '1000')}`, 3, /iterations/],
    ['a truncated key', `bob:${text.slice(0, -1)}`, 3, /ServerKey/],
    ['a user twice', `bob:${text}\nalice:${text}`, 4, /on line 2 already/],
    ['a user twice in two spellings', `é:${text}\ne\u0301:${text}`, 4, /on line 3 already/],
  ] as const) {
    it(`is refused as a whole, with its path and the line number, given ${what}`, async () => {
      await assert.rejects(load(`# users\nalice:${text}\n${contents}\nzoe:${text}\n`), (error: unknown) => {
        assert(error instanceof GrapevineError)
        assert.equal(error.code, 'AUTH_FILE_INVALID')
        assert(error.message.startsWith(`${file} line ${line}: `), error.message)
        assert.match(error.message, fault)
        assert(!error.message.includes(text.slice(-20, -2)), 'quotes no key')
        assert(!error.message.includes('\n'))
        return true
      })
    })
  }

  it('is refused when it contains invalid UTF-8', async () => {
    const contents = Buffer.concat([Buffer.from(`alice:${text}\n`), Buffer.from([0xff, 0x0a])])
    await assert.rejects(load(contents), {
      code: 'AUTH_FILE_INVALID',
      message: /users: line 2 has characters that are not UTF-8/,
    })
  })

  it('is refused when it cannot be read', async () => {
    const missing = join(directory, 'missing')
    await assert.rejects(loadScramVerifiers(missing), {
      code: 'AUTH_FILE_INVALID',
      message: new RegExp(`^cannot read the SCRAM verifiers ${missing}: there is no such file`),
    })
    await assert.rejects(loadScramVerifiers(directory), {
      code: 'AUTH_FILE_INVALID',
      message: /regular file/,
    })
  })

  it("keeps an unknown user's salt when users are added or removed, and does not derive that salt from the verifiers", async () => {
    const ports = { clock: new SystemClock(), random: new SystemRandom(), logger: silentLogger }
    const unknownSalt = async (): Promise<string | undefined> => {
      const { methods } = await loadAccess(parseConfig({ auth: { scram: { file } } }), ports)
      const method = methods?.[0] ?? assert.fail()
      return challengeOf(method.begin('c'), 'n,,n=nobody,r=abc').toString().split(',')[1]
    }
    await writeFile(file, '')
    await changeUser(file, 'alice', `alice:${text}`)
    const salt = await unknownSalt()
    assert.equal(await unknownSalt(), salt)
    await changeUser(file, 'bob', `bob:${text}`)
    await changeUser(file, 'alice', undefined)
    assert.equal(await unknownSalt(), salt)

    await writeFile(file, '')
    await changeUser(file, 'alice', `alice:${text}`)
    assert.notEqual(await unknownSalt(), salt)
  })
})
