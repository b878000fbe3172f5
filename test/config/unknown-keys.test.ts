import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadConfig } from '../../src/config/load-config.ts'
import { parseConfig, refuseUnknownKeys } from '../../src/config/parse-config.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { runCli } from '../cli/run-cli.ts'

/** If it were ignored, a node would acknowledge messages that it has not replicated. */
const REMOVED = { copiesMin: 2 }

describe('a configuration key that was removed', () => {
  let directory: string
  before(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-keys-'))))
  after(() => rm(directory, { recursive: true }))

  it('is refused in a file, also in the item of a list', async () => {
    const file = join(directory, 'node.yaml')
    await writeFile(file, 'sessions: {copiesMin: 2}\nqueues: {declared: [{name: q, answerMs: 1}]}')
    await assert.rejects(
      loadConfig({ file, env: {}, flags: {} }),
      /sessions\.copiesMin .*unknown key.*answerMs/s,
    )
  })

  it('is refused as a variable', async () => {
    const env = { GRAPEVINE_SESSIONS__COPIES_MIN: '2' }
    await assert.rejects(
      loadConfig({ env, flags: {} }),
      /GRAPEVINE_SESSIONS__COPIES_MIN \(variable\): unknown/,
    )
  })

  it('is refused as a flag', async () => {
    const { code, stderr } = await runCli(['config', 'print', '--sessions.copiesMin', '2'])
    assert.equal(code, 2)
    assert.match(stderr, /sessions\.copiesMin/)
  })

  it('is refused in an embedding program, before and after parsing', async () => {
    assert.throws(() => parseConfig({ sessions: REMOVED as object }), /sessions: .*copiesMin/)
    const config = parseConfig({ node: { dataDir: join(directory, 'data') } })
    const changed = { ...config, sessions: { ...config.sessions, ...REMOVED } }
    await assert.rejects(createNode(changed), /sessions: .*copiesMin/)
  })

  it('is not confused with the keys that parsing adds', () => {
    const bridge = {
      name: 'b',
      type: 'mqtt',
      urls: ['mqtt://127.0.0.1:1'],
      topics: [{ filter: 'a', direction: 'out' }],
    }
    refuseUnknownKeys(parseConfig({ connectors: [bridge] }))
  })
})
