import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { AdminTokens } from '../../src/admin/callers.ts'
import { runCli } from '../cli/run-cli.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { eventually } from '../support/polling.ts'

const [OLD, NEW, KEPT] = ['old-old-old-old-old', 'new-new-new-new-new', 'kept-kept-kept-kept']

describe('reloading admin tokens', function () {
  this.timeout(180_000)
  let directory: string
  let broker: BrokerProcess

  const file = () => join(directory, 'node.yaml')
  const configure = (admin: AdminTokens) => writeFile(file(), JSON.stringify({ admin }))
  const reload = (token: string) => runCli(['reload', '--admin', broker.adminUrl, '--token', token])

  async function start(admin: AdminTokens, flags = {}, env = {}): Promise<void> {
    await configure(admin)
    broker = BrokerProcess.withFlags(join(directory, 'data'), { config: file(), ...flags }, { env })
    await broker.untilReady()
  }

  function rolesOf(...tokens: string[]): Promise<(string | number)[]> {
    const roles = tokens.map(async token => {
      const response = await fetch(`${broker.adminUrl}/api/v1/whoami`, {
        headers: { authorization: `Bearer ${token}` },
      })
      return ((await response.json()) as { role?: string }).role ?? response.status
    })
    return Promise.all(roles)
  }

  /** Sends the headers of a request. The returned function sends its body, and resolves with the status. */
  async function beginPublish(token: string): Promise<() => Promise<unknown>> {
    const headers = {
      authorization: `Bearer ${token}`,
      'content-type': 'application/json',
      expect: '100-continue',
    }
    const publish = request(`${broker.adminUrl}/api/v1/publish`, { method: 'POST', headers, agent: false })
    const outcome = new Promise(resolve => {
      publish.on('response', response => resolve(response.resume().statusCode))
      publish.on('error', () => resolve('aborted'))
    })
    await once(publish, 'continue')
    return () => {
      publish.end(JSON.stringify({ topic: 't', payload: 'p' }))
      return outcome
    }
  }

  beforeEach(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-tokens-'))))
  afterEach(async () => {
    await broker.stop()
    await rm(directory, { recursive: true })
  })

  it('adds, removes and demotes tokens, and aborts only the requests that lose their role', async () => {
    await start({})
    await configure({ token: OLD, operators: [`kept=${KEPT}`, `demoted=${NEW}`] })
    await reload('none')
    assert.deepEqual(await rolesOf(OLD, 'none'), ['operator', 401])

    const open = await Promise.all([OLD, NEW, KEPT].map(beginPublish))
    await configure({ operators: [`kept=${KEPT}`], viewers: [`demoted=${NEW}`] })
    assert.match((await reload(OLD)).stdout, /applied admin.token, admin.operators, admin.viewers\n$/)
    assert.deepEqual(await rolesOf(OLD, NEW, KEPT), [401, 'viewer', 'operator'])
    assert.deepEqual(await Promise.all(open.map(finish => finish())), ['aborted', 'aborted', 200])
    assert.doesNotMatch(broker.stderr, new RegExp([OLD, NEW, KEPT].join('|')))
  })

  it('warns if a variable overrides the token in the file', async () => {
    await start({ token: OLD }, {}, { GRAPEVINE_ADMIN__TOKEN: OLD })
    assert.doesNotMatch((await reload(OLD)).stdout, /overrides/)
    await configure({ token: NEW })
    assert.match((await reload(OLD)).stdout, /admin.token in the file has no effect.*GRAPEVINE_ADMIN__TOKEN/)
  })

  it('follows the file in a shell that has sourced admin.env', async () => {
    const adminEnv = {
      GRAPEVINE_ADMIN_URL: 'https://127.0.0.1:8080',
      GRAPEVINE_ADMIN__TOKEN: OLD,
      GRAPEVINE_ADMIN_CA: join(directory, 'tls/ca.pem'),
    }
    await start({ token: NEW }, {}, adminEnv)
    assert.deepEqual(await rolesOf(OLD, NEW), [401, 'operator'])
    assert.match(broker.stderr, /admin\.token-ignored/)
    await configure({ operators: [`kept=${KEPT}`] })
    await reload(NEW)
    assert.deepEqual(await rolesOf(OLD, NEW, KEPT), [401, 401, 'operator'])
  })

  it('neither opens the API nor revives a token after the file is emptied, even in restarted workers', async () => {
    await start({ token: OLD }, { 'node.workers': '2' })
    const isReplaced = async () => assert.deepEqual(await rolesOf(OLD, NEW, ''), [401, 'operator', 401])
    await configure({ token: NEW })
    assert.equal((await reload(OLD)).code, 0)
    await isReplaced()

    await writeFile(file(), '')
    assert.match((await reload(NEW)).stderr, /cannot remove the last admin token/)
    await isReplaced()

    const workers = await readFile(`/proc/${broker.pid}/task/${broker.pid}/children`, 'utf8')
    for (const pid of workers.match(/\d+/g) ?? []) process.kill(Number(pid), 'SIGKILL')
    await broker.until(() => broker.stderr.includes('this worker keeps its previous values'))
    await eventually(isReplaced)
  })
})
