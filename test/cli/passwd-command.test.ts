import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadPasswords } from '../../src/auth/password-file.ts'
import { isPasswordOf } from '../../src/auth/password-hash.ts'
import { loadScramVerifiers } from '../../src/auth/scram/scram-verifier-file.ts'
import { cleanEnvironment, grapevine, runCli } from './run-cli.ts'

describe('grapevine passwd', () => {
  let directory = ''
  before(async () => void (directory = await mkdtemp(join(tmpdir(), 'grapevine-passwd-'))))
  after(() => rm(directory, { recursive: true }))

  async function passwd(args: readonly string[], input = ''): Promise<readonly [number | null, string]> {
    const { code, stdout, stderr } = await runCli(['passwd', ...args], {}, input)
    return [code, stdout + stderr]
  }

  it('adds and removes a user in a file that only its owner can read', async () => {
    const file = join(directory, 'users')
    const options = { env: cleanEnvironment(), input: 'secret\n', encoding: 'utf8' } as const
    const piped = spawnSync(process.execPath, [grapevine, 'passwd', file, 'alice'], options)
    assert.deepEqual([piped.status, piped.stdout + piped.stderr], [0, `added alice to ${file}\n`])
    assert.equal((await stat(file)).mode & 0o777, 0o600)
    const hash = (await loadPasswords(file)).get('alice')
    assert.ok(hash !== undefined && (await isPasswordOf(hash, Buffer.from('secret'))))
    assert.deepEqual(await passwd([file, 'alice', '--delete']), [0, `removed alice from ${file}\n`])
    assert.equal(await readFile(file, 'utf8'), '')
  })

  it('leaves out the byte order mark of a password on standard input', async () => {
    const file = join(directory, 'marked')
    await passwd([file, 'alice'], '\ufeffsecret\r\n')
    const hash = (await loadPasswords(file)).get('alice')
    assert.ok(hash !== undefined && (await isPasswordOf(hash, Buffer.from('secret'))))
  })

  it('writes SCRAM verifiers, and refuses to mix them with password hashes', async () => {
    const file = join(directory, 'users.scram')
    assert.equal((await passwd([file, 'alice', '--scram'], 'secret\n'))[0], 0)
    assert.deepEqual([...(await loadScramVerifiers(file)).keys()], ['alice'])
    const [code, output] = await passwd([file, 'bob'], 'secret\n')
    assert.equal(code, 1)
    assert.match(output, /stays as it is: it has entries of the other kind/)
  })

  it('rejects a user name with a colon', async () => {
    assert.match((await passwd([join(directory, 'x'), 'a:b'], 'secret\n'))[1], /has a colon/)
  })

  describe('on a terminal', () => {
    const PROMPTS = ['password for alice:', 'repeat the password:']
    const [CTRL_C, CTRL_T, BACKSPACE] = ['\x03', '\x14', '\x7f']

    before(function () {
      const { stdout } = spawnSync('script', ['--version'], { encoding: 'utf8' })
      if (!/util-linux/.test(stdout)) this.skip()
    })

    /** Runs the command on a pseudo-terminal, and types each answer once its prompt has appeared. Only stderr is on the terminal. */
    async function type(file: string, answers: readonly string[]) {
      const env = {
        ...cleanEnvironment(),
        SHELL: '/bin/sh',
        NODE: process.execPath,
        CLI: grapevine,
        FILE: file,
      }
      const command = 'exec "$NODE" "$CLI" passwd "$FILE" alice > "$FILE.stdout"'
      const script = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], { env })
      let screen = ''
      let typed = 0
      script.stdout.setEncoding('utf8').on('data', (text: string) => {
        screen += text
        if (typed < answers.length && screen.includes(PROMPTS[typed]!)) script.stdin.write(answers[typed++])
      })
      await once(script, 'close')
      return { code: script.exitCode, screen, stdout: await readFile(`${file}.stdout`, 'utf8') }
    }

    it('asks twice on stderr, and never shows the password', async () => {
      const file = join(directory, 'typed')
      // Ctrl-T is the key with which the prompt library would reveal the input.
      const { code, screen, stdout } = await type(file, [`${CTRL_T}qü Zx${BACKSPACE}Z\r`, 'qü ZZ\r'])
      assert.deepEqual([code, stdout], [0, `added alice to ${file}\n`])
      assert.doesNotMatch(screen, /[qüZ*]/)
      const hash = (await loadPasswords(file)).get('alice')
      assert.ok(hash !== undefined && (await isPasswordOf(hash, Buffer.from('qü ZZ'))))
    })

    it('changes nothing if the passwords differ', async () => {
      const file = join(directory, 'mistyped')
      const { code, screen } = await type(file, ['secret\r', 'secert\r'])
      assert.deepEqual([code, existsSync(file)], [1, false])
      assert.match(screen, /the passwords do not match; nothing was changed/)
    })

    it('exits with 130 on Ctrl-C, and changes nothing', async () => {
      const file = join(directory, 'interrupted')
      const { code, screen, stdout } = await type(file, ['secret\r', `secret${CTRL_C}`])
      assert.deepEqual([code, stdout, existsSync(file)], [130, '', false])
      assert.match(screen, /interrupted; nothing was changed/)
    })
  })
})
