import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { formatVerifier, makeVerifier } from '../../src/auth/scram/scram-verifier.ts'
import { configSchema } from '../../src/config/schema.ts'
import { loadAccess } from '../../src/node/wiring/load-access.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { challengeOf } from './scram-attempt.ts'

const line = (username: string, password: string): string =>
  `${username}:${formatVerifier(makeVerifier(password, 4096, Buffer.alloc(16, username)))}`

describe("an unknown SCRAM user's salt", () => {
  const [alice, bob] = [line('alice', 'one'), line('bob', 'two')]
  let directory: string
  let warnings: unknown[]

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-scram-'))
    warnings = []
  })

  afterEach(() => rm(directory, { recursive: true, force: true }))

  /** Loads the file as a starting node does, and returns the salt that the unknown user is given. */
  async function saltWith(...lines: string[]): Promise<string | undefined> {
    const file = join(directory, 'scram')
    await writeFile(file, lines.join('\n'))
    const { methods = [] } = await loadAccess(configSchema.parse({ auth: { scram: { file } } }), {
      clock: new VirtualClock(),
      random: new SystemRandom(),
      logger: { ...silentLogger, warn: (_message, fields) => void warnings.push(fields?.['event']) },
    })
    const exchange = methods[0]?.begin('client') ?? assert.fail('SCRAM is not offered')
    return challengeOf(exchange, 'n,,n=mallory,r=nonce').toString().split(',')[1]
  }

  it('is the same on every node with the same users if the file has no secret, and a warning asks for one', async () => {
    assert.equal(await saltWith(alice, bob), await saltWith('# reordered', bob, alice))
    assert.deepEqual(warnings, ['auth.scram-secret-missing', 'auth.scram-secret-missing'])
  })

  it("then depends on every user's password, not only on the public salts", async () => {
    const salts = [
      await saltWith(alice, bob),
      await saltWith(line('alice', 'other'), bob),
      await saltWith(alice, line('bob', 'other')),
    ]
    assert.equal(new Set(salts).size, 3)
  })

  it('does not depend on the users if the file has a secret', async () => {
    const secret = `# unknown-user-secret: ${'7'.repeat(64)}`
    assert.equal(await saltWith(alice, secret), await saltWith(alice, bob, secret))
    assert.deepEqual(warnings, [])
  })
})
