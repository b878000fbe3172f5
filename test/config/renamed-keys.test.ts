import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { configFlags } from '../../cli/config-flags.ts'
import { resolveConfig, type ConfigSources } from '../../src/config/load-config.ts'
import { parseConfig } from '../../src/config/parse-config.ts'

describe('former names of configuration keys', () => {
  let directory: string
  before(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-renamed-'))))
  after(() => rm(directory, { recursive: true }))

  async function load(yaml: string, sources: Partial<ConfigSources> = {}) {
    const file = join(directory, 'node.yaml')
    await writeFile(file, yaml)
    return await resolveConfig({ file, env: {}, flags: {}, ...sources })
  }

  it('are accepted in files, variables and flags', async () => {
    const { config, origins } = await load('sessions: {copies: 1}', {
      env: { GRAPEVINE_SESSIONS__COPIES_LAG_MS: '2s' },
      flags: configFlags({ 'sessions.copiesMin': '2' }),
    })
    const { replicationFactor, replicaLagMsMax, inSyncReplicasMin } = config.sessions
    assert.deepEqual([replicationFactor, replicaLagMsMax, inSyncReplicasMin], [1, 2000, 2])
    assert.equal(origins.get('sessions.inSyncReplicasMin'), 'flag --sessions.copiesMin')
  })

  it('are accepted in the items of a list', async () => {
    const { config } = await load('queues: {declared: [{name: q, answerMs: 5m}]}')
    assert.equal(config.queues.declared[0]?.ackTimeoutMs, 300_000)
    await assert.rejects(
      load('queues: {declared: [{name: q, answerMs: 1, ackTimeoutMs: 2}]}'),
      /conflicts with answerMs/,
    )
    const [queue] = parseConfig({ queues: { declared: [{ name: 'q', filters: [], answerMs: 7 }] } }).queues
      .declared
    assert.equal(queue?.ackTimeoutMs, 7)
  })

  it('follow the precedence of their sources', async () => {
    const { config } = await load('sessions: {replicationFactor: 2, copiesLagMs: 500}', {
      flags: { 'sessions.copies': '1', 'sessions.replicaLagMsMax': '700' },
    })
    assert.deepEqual([config.sessions.replicationFactor, config.sessions.replicaLagMsMax], [1, 700])
  })

  it('are refused if the same source gives the current name another value', async () => {
    await load('sessions: {copiesLagMs: 2s, replicaLagMsMax: 2000}')
    await assert.rejects(
      load('sessions: {copies: 1, replicationFactor: 2}'),
      /sessions\.replicationFactor \(file .* line 1\): conflicts with sessions\.copies/,
    )
    assert.throws(
      () => parseConfig({ sessions: { copies: 1, replicationFactor: 2 } }),
      /sessions\.replicationFactor: conflicts with copies/,
    )
  })

  it('are reported as written when their value is invalid', async () => {
    await assert.rejects(load('sessions: {copies: 0}'), /sessions\.copies \(file/)
  })

  it('can be set and read by an embedding program', () => {
    const config = parseConfig({ sessions: { copies: 1 } })
    assert.deepEqual([config.sessions.copies, config.sessions.replicationFactor], [1, 1])
    config.sessions.copies = 2
    assert.equal(parseConfig({ sessions: config.sessions }).sessions.replicationFactor, 2)
  })
})
