import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SignJWT } from 'jose'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { loadTokenVerifier } from '../../src/auth/jwt-keys.ts'
import { readSecret } from '../../src/connectors/types/secret-files.ts'
import { silentLogger } from '../support/silent-logger.ts'

const SECRET = 'a sécret that is long enough for HS256'

describe('a secret file', () => {
  let dir: string
  const path = (): string => join(dir, 'secret')

  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), 'secret-'))))
  afterEach(() => rm(dir, { recursive: true }))

  async function verifiesTokensOf(key: Uint8Array): Promise<void> {
    const ports = { clock: new VirtualClock(), logger: silentLogger }
    const keys = await loadTokenVerifier({ secretFile: path() }, undefined, ports)
    const token = await new SignJWT({ sub: 'lamp' }).setProtectedHeader({ alg: 'HS256' }).sign(key)
    assert.equal((await keys?.verify(token, {}))?.payload.sub, 'lamp')
  }

  for (const [how, contents] of Object.entries({
    'with a blank line at its end': Buffer.from(`${SECRET}\n\n`),
    'with a byte order mark': Buffer.from(`\ufeff${SECRET}\r\n`),
    'as UTF-16': Buffer.from(`\ufeff${SECRET}\r\n`, 'utf16le'),
  }))
    it(`can be saved ${how}, for tokens and for connectors`, async () => {
      await writeFile(path(), contents)
      await verifiesTokensOf(Buffer.from(SECRET))
      assert.equal(await readSecret(dir, 'secret'), SECRET)
    })

  for (const [how, hex] of Object.entries({
    'ends in a line feed': `${'9f'.repeat(31)}0a`,
    'begins with a byte order mark': `fffe${'5a9f'.repeat(15)}`,
  }))
    it(`is used unchanged if it is a binary key that ${how}`, async () => {
      await writeFile(path(), hex, 'hex')
      await verifiesTokensOf(await readFile(path()))
    })

  it('is refused by name if a connector cannot decode it', async () => {
    await writeFile(path(), SECRET, 'latin1')
    await assert.rejects(readSecret(dir, 'secret'), /the secret secret in .* save the file as UTF-8/)
  })
})
