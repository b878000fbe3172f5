import assert from 'node:assert/strict'
import type { LogEventFields } from '../../core/ports/logger.ts'
import { configSchema, type NodeConfigInput } from '../../src/config/schema.ts'
import { fileFaults } from '../../src/node/wiring/file-faults.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { TestPki } from './test-pki.ts'

describe('config check, for user names that can change', function () {
  this.timeout(60_000)
  let pki: TestPki

  before(() => {
    pki = new TestPki()
    pki.issue('root')
  })
  after(() => pki.remove())

  async function levelsOf(config: NodeConfigInput): Promise<string[]> {
    const levels: string[] = []
    const log = (level: string) => (_message: string, fields: LogEventFields) => {
      if (fields.event === 'auth.changing-names') levels.push(level)
    }
    const logger = { ...silentLogger, info: log('info'), warn: log('warn') }
    assert.deepEqual(await fileFaults(configSchema.parse(config), logger), [])
    return levels
  }

  it('warns of fingerprints, but not of common names or if client ids are not bound', async () => {
    const [certFile, keyFile] = [pki.path('root.pem'), pki.path('root.key')]
    const tls = { port: 8883, certFile, keyFile, clientCaFile: certFile }
    const mqtt = { tls: { ...tls, clientUsername: 'fingerprint' } } as const
    assert.deepEqual(await levelsOf({ mqtt }), ['warn'])
    assert.deepEqual(await levelsOf({ mqtt: { tls } }), [])
    assert.deepEqual(await levelsOf({ mqtt, auth: { bindClientIds: false } }), [])
  })

  it('names the remedy for an authentication service', async () => {
    assert.deepEqual(await levelsOf({ auth: { http: { url: 'http://127.0.0.1:1/auth' } } }), ['info'])
  })
})
