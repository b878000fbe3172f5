import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { rootCertificates } from 'node:tls'
import { loadConfig } from '../../src/config/load-config.ts'
import { fileFaults } from '../../src/node/wiring/file-faults.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('config check of connector secrets', () => {
  let directory: string
  before(async () => void (directory = await mkdtemp(join(tmpdir(), 'grapevine-secrets-'))))
  after(() => rm(directory, { recursive: true }))

  it('warns of each file that cannot be read, without failing', async () => {
    await writeFile(join(directory, 'present'), 'secret')
    const sink = { name: 'out', type: 'http', url: 'https://127.0.0.1/', filters: ['a'] }
    const files = { secretFile: 'present', authorizationFile: 'token', tls: { caFile: 'ca.pem' } }
    const connectors = JSON.stringify([{ ...sink, ...files }])
    const flags = { 'auth.directory': true, 'node.secretsDir': directory, connectors }
    const { config } = await loadConfig({ env: {}, flags })
    const warnings: string[] = []
    const warn = (_message: string, fields?: object): void => void warnings.push(JSON.stringify(fields))
    assert.deepEqual(await fileFaults(config, { ...silentLogger, warn }), [])
    assert.equal(warnings.length, 2)
    assert.match(warnings[0] ?? '', /"out".*cannot read the secret token .*ENOENT/)
    assert.match(warnings[1] ?? '', /"out".*cannot read the secret ca\.pem .*ENOENT/)
  })

  it('fails on a damaged certificate, and names the connector', async () => {
    await writeFile(
      join(directory, 'cut.pem'),
      `${rootCertificates[0]}\n${rootCertificates[1]?.slice(0, 200)}`,
    )
    const sink = {
      name: 'out',
      type: 'http',
      url: 'https://127.0.0.1/',
      filters: ['a'],
      tls: { caFile: 'cut.pem' },
    }
    const flags = { 'auth.directory': true, 'node.secretsDir': directory, connectors: JSON.stringify([sink]) }
    const { config } = await loadConfig({ env: {}, flags })
    assert.match(
      (await fileFaults(config, silentLogger)).join(),
      /^connector out: tls.caFile: line \d+ .* no END/,
    )
  })
})
