import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Logger } from '../../core/ports/logger.ts'
import { entryFaults } from '../../src/config/listener-rules.ts'
import { parseConfig } from '../../src/config/parse-config.ts'
import type { NodeConfigInput } from '../../src/config/schema.ts'
import { fileFaults } from '../../src/node/wiring/file-faults.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('JWT, HTTP and mTLS configuration', () => {
  const mistakes: readonly (readonly [NodeConfigInput, RegExp])[] = [
    [
      { auth: { jwt: { secretFile: 'a', jwks: 'b' } } },
      /auth\.jwt\.jwks: cannot be combined with secretFile/,
    ],
    [{ auth: { anonymous: true, jwt: { claims: ['aud=a'] } } }, /auth\.jwt\.claims: is set, but no key/],
    [{ auth: { jwt: { jwks: 'a', claims: ['iss=a'] } } }, /auth\.jwt\.claims: needs aud=/],
    [{ auth: { jwt: { jwks: 'a', claims: ['aud=%c'] } } }, /auth\.jwt\.claims: needs aud=/],
    [{ auth: { jwt: { secretFile: 'a', claims: ['aud'] } } }, /expected <claim>=<value>/],
    [{ auth: { jwt: { secretFile: 'a', from: 'username', claims: ['n=%u'] } } }, /auth\.jwt\.claims: has %u/],
    [{ auth: { jwt: { secretFile: 'a' }, order: ['http'] } }, /auth\.order: does not list jwt/],
    [{ auth: { http: { url: 'ftp://a/' } } }, /expected a URL like/],
    [{ auth: { http: { url: 'http://user:secret@a/' } } }, /give it in auth\.http\.headers/],
    [
      { auth: { http: { url: 'http://a/', body: '{"a":"${topic}"}' } } },
      /no placeholders but \$\{clientid\}/,
    ],
    [{ auth: { http: { url: 'http://a/${topic}' } } }, /no placeholders but/],
    [{ auth: { http: { url: 'http://a/', headers: ['X=${topic}'] } } }, /no placeholders but/],
    [{ auth: { http: { url: 'http://${username}.a/' } } }, /only in the path and query/],
    [{ auth: { http: { authorize: { url: 'http://${topic}/' } } } }, /only in the path and query/],
    [
      { auth: { http: { authorize: { body: '{"a":"${password}"}' } } } },
      /no placeholders but .*\$\{retain\}/,
    ],
    [{ auth: { http: { url: 'http://a/', headers: ['X-Key: 1'] } } }, /expected <name>=<value>/],
    [
      { auth: { anonymous: true }, mqtt: { tls: { clientCrlFile: 'a' } } },
      /mqtt\.tls\.clientCaFile: is required/,
    ],
  ]
  for (const [config, fault] of mistakes) {
    it(`refuses ${JSON.stringify(config)}`, () => {
      assert.throws(() => parseConfig(config), fault)
    })
  }

  it('counts as an authentication source, so that auth.anonymous is not required', () => {
    for (const config of [
      { auth: { jwt: { jwks: 'https://login.example.com/keys', claims: ['aud=mqtt'] } } },
      { auth: { http: { url: 'http://127.0.0.1:5000/auth' } } },
      { mqtt: { tls: { clientCaFile: 'ca.pem' } } },
    ])
      assert.deepEqual(entryFaults(parseConfig(config)), [])
  })
})

describe('config check', () => {
  let directory: string

  before(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-auth-config-'))))
  after(() => rm(directory, { recursive: true }))

  async function warnsOfNoRestrictions(config: NodeConfigInput): Promise<boolean> {
    const events: unknown[] = []
    const logger: Logger = { ...silentLogger, warn: (_message, { event }) => void events.push(event) }
    assert.deepEqual(await fileFaults(parseConfig(config), logger), [])
    return events.includes('auth.unrestricted')
  }

  it('says when clients have no topic restrictions', async () => {
    const http = { url: 'http://127.0.0.1/' }
    const [aclFile, file] = [join(directory, 'acl'), join(directory, 'hooks.mjs')]
    await writeFile(aclFile, 'topic a\n')
    await writeFile(file, 'export default { authorize: () => true }\n')
    for (const auth of [{ http }, { anonymous: true }])
      assert.equal(await warnsOfNoRestrictions({ auth }), true)
    for (const auth of [{ http: { ...http, authorize: http } }, { http, aclFile }, { directory: true }])
      assert.equal(await warnsOfNoRestrictions({ auth }), false)
    assert.equal(await warnsOfNoRestrictions({ auth: { http }, hooks: { file } }), false)
  })

  it('names the HTTP and JWT settings that do not work as in EMQX', async () => {
    const url = 'http://127.0.0.1/caf%c3%a9'
    const authorize = { url }
    const jwks = 'http://127.0.0.1/keys'
    const claims = ['aud=mqtt']
    const warningsOf = async (auth: NonNullable<NodeConfigInput['auth']>): Promise<string> => {
      const messages: string[] = []
      const warn: Logger['warn'] = (message, { event }) => {
        if (event === 'auth.template-ineffective') messages.push(message)
      }
      assert.deepEqual(await fileFaults(parseConfig({ auth }), { ...silentLogger, warn }), [])
      return messages.join('\n')
    }
    const cases: [Parameters<typeof warningsOf>[0], RegExp][] = [
      [{ http: { url, authorize, headers: ['Content-Type=application/x-www-form-urlencoded'] } }, /^$/],
      [{ http: { url, headers: ['Content-Type=text/plain'] } }, /^auth.http.headers: the body is JSON/],
      [{ http: { url, headers: ['Content-Length=1'] } }, /^auth.http.headers: content-length/],
      [{ http: { url, body: '{"user":"%u"}' } }, /^auth.http.body: .* %u .* write \$\{username\}$/],
      [{ http: { url, authorize: { url: `${url}?t=$\${topic}` } } }, /^auth.http.authorize.url: .* Compose/],
      [{ http: { url, authorize, headers: ['X=${password}'] } }, /set auth.http.authorize.headers$/],
      [{ http: { url, authorize: { url, headers: [] }, headers: ['X=${password}'] } }, /^$/],
      [{ anonymous: true, http: { authorize } }, /no source verifies user names/],
      [{ jwt: { jwks, claims }, directory: true, http: { authorize } }, /set auth.jwt.usernameClaim/],
      [{ jwt: { jwks, claims } }, /^$/],
      [{ jwt: { jwks, claims: [...claims, 'name=${username}'] }, http: { authorize } }, /^$/],
      [{ jwt: { jwks, claims: ['aud=${AUDIENCE}'] } }, /^auth.jwt.claims: \$\{AUDIENCE\} has no value/],
    ]
    for (const [auth, expected] of cases) assert.match(await warningsOf(auth), expected)
  })

  it('says when {allow, all} in acl.conf lifts the limits of other ACLs', async () => {
    const aclFile = join(directory, 'acl.conf')
    async function warnedLines(text: string, sources: object): Promise<unknown[]> {
      await writeFile(aclFile, text)
      const lines: unknown[] = []
      const logger: Logger = {
        ...silentLogger,
        warn: (_message, fields) => {
          if (fields.event === 'auth.acl-differs') lines.push(fields['lines'])
        },
      }
      const config = parseConfig({ auth: { ...sources, aclFile, aclFormat: 'emqx' } })
      assert.deepEqual(await fileFaults(config, logger), [])
      return lines
    }
    const url = 'http://127.0.0.1/'
    for (const sources of [
      { http: { url } },
      { jwt: { jwks: url, claims: ['aud=mqtt'] } },
      { directory: true },
    ]) {
      assert.deepEqual(await warnedLines('% default\n{allow, all}.', sources), ['2'])
      assert.deepEqual(await warnedLines('{deny, all}.', sources), [])
    }
    assert.deepEqual(await warnedLines('{allow, all}.', { anonymous: true }), [])
  })

  it('reports a CA file without a certificate once, with or without HTTP authentication', async () => {
    const caFile = fileURLToPath(new URL('../../package.json', import.meta.url))
    for (const auth of [{ anonymous: true }, { http: { url: 'https://127.0.0.1/' } }]) {
      const faults = await fileFaults(parseConfig({ auth: { ...auth, caFile } }), silentLogger)
      assert.equal(faults.length, 1)
      assert.match(faults[0] ?? '', /cannot use the CA file .* it has no certificate/)
    }
  })
})
