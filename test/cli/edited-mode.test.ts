import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadConfig } from '../../src/config/load-config.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { createLogger } from '../../src/observability/logger.ts'
import { runCli } from './run-cli.ts'

const WARNING = /routing\.mode is etcd, but the cluster stays in gossip mode.*grapevine mode set etcd/

describe('an edited routing.mode', function () {
  this.timeout(60_000)
  let directory: string
  let file: string
  let node: GrapevineNode | undefined
  let log = ''

  const ask = async (...args: string[]) => (await runCli([...args, '--admin', node!.adminUrl])).stdout

  function configure(routing: object): Promise<void> {
    const address = { host: '127.0.0.1', port: 0 }
    const rest = { mqtt: address, mesh: address, admin: address, auth: { anonymous: true } }
    return writeFile(
      file,
      JSON.stringify({ node: { id: 'a', dataDir: join(directory, 'data') }, routing, ...rest }),
    )
  }

  async function restart(): Promise<void> {
    await node?.stop()
    log = ''
    const sources = { file, env: {}, flags: {} }
    const { config } = await loadConfig(sources)
    const destination = { write: (line: string) => void (log += line) }
    const logger = createLogger({ level: 'warn', format: 'json', destination })
    node = await createNode(config, { logger, configOrigin: { sources, config } })
    await node.whenReady()
  }

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-mode-'))
    file = join(directory, 'node.yaml')
    await configure({})
  })

  afterEach(async () => {
    await node?.stop()
    node = undefined
    await rm(directory, { recursive: true })
  })

  it('is reported at start, and by status until the cluster switches', async () => {
    await restart()
    assert.doesNotMatch(log, /routing\.mode/)
    await configure({ mode: 'etcd' })
    await restart()
    assert.match(log, WARNING)
    assert.match(await ask('status'), WARNING)
    await ask('mode', 'set', 'etcd')
    const status = await ask('status')
    assert.doesNotMatch(status, /routing\.mode/)
    assert.match(status, /subscription mode etcd[^]*mode-switched +a +gossip → etcd/)
  })

  it('is reported by reload, without the advice to restart, until the edit is undone', async () => {
    await restart()
    await configure({ mode: 'etcd' })
    const reloaded = await ask('reload')
    assert.doesNotMatch(reloaded, /needs a restart/)
    for (const text of [reloaded, log, await ask('status')]) assert.match(text, WARNING)
    await configure({})
    for (const command of ['reload', 'status']) assert.doesNotMatch(await ask(command), /routing\.mode/)
  })

  it('gets a note from config check', async () => {
    assert.doesNotMatch((await runCli(['config', 'check', file])).stderr, /routing\.mode/)
    await configure({ mode: 'etcd' })
    const { code, stderr } = await runCli(['config', 'check', file])
    assert.equal(code, 0)
    assert.match(stderr, /routing\.mode applies only to a new cluster.*mode set etcd/)
  })
})
