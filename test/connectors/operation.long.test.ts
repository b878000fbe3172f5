import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'
import { runCli, type CliResult } from '../cli/run-cli.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { until } from '../support/polling.ts'
import { RealMesh } from '../support/real-mesh.ts'

const TOKEN = 'Bearer the-secret-of-this-test'

describe('Operating a connector on two real nodes', function () {
  this.timeout(240_000)
  let directory: string
  let server: AnsweringServer
  let mesh: RealMesh
  let lake: Record<string, unknown>

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-connectors-'))
    server = await AnsweringServer.start(({ headers }) => ({
      status: headers['authorization'] === TOKEN ? 200 : 401,
    }))
    mesh = await RealMesh.start({
      nodeIds: ['a', 'b'],
      store: 'shared',
      config: { node: { secretsDir: directory } },
    })
    lake = {
      name: 'lake',
      type: 'http',
      url: server.url,
      filters: ['t/#'],
      authorizationFile: 'token',
      partitions: 2,
    }
  })

  after(async () => {
    await mesh.close()
    await server.stop()
    await rm(directory, { recursive: true })
  })

  const cli = (...args: string[]): Promise<CliResult> => runCli([...args, '--admin', mesh.node(1).adminUrl])

  async function apply(connector: object, ...flags: string[]): Promise<CliResult> {
    const file = join(directory, 'connectors.yaml')
    await writeFile(file, stringify({ connectors: [connector] }))
    return cli('connectors', 'apply', '--file', file, ...flags)
  }

  async function call(method: string, path: string, body?: object): Promise<string> {
    const json = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    return (await fetch(mesh.node(0).adminUrl + path, { method, ...json })).text()
  }

  async function untilConnector(holds: (view: ConnectorView) => boolean): Promise<void> {
    await until(async () => holds(JSON.parse(await call('GET', '/api/v1/connectors/lake')) as ConnectorView))
  }

  it('creates the connector, which buffers messages while its secret file is missing', async () => {
    assert.equal((await apply({ ...lake, maxBytes: '1MiB' })).stdout, 'lake: created, revision 0\n')
    await untilConnector(({ isRouted }) => isRouted)
    const client = await mesh.connect(0, 'sensor')
    for (let number = 0; number < 20; number++)
      await client.publishAsync(`t/${number}`, 'x'.repeat(100), { qos: 1 })
    await untilConnector(({ messages, state }) => messages === 20 && state === 'failing')
    const { code, stdout } = await cli('connectors', 'test', 'lake')
    assert.equal(code, 1)
    assert.match(stdout, /^lake: failed from b: cannot read the secret token/)
    assert.match(
      await call('GET', '/api/v1/explain?topic=t/1'),
      /"connectors":\[\{"name":"lake","type":"http","filter":"t\/#"/,
    )
  })

  it('refuses changes that are invalid, stale or would lose messages, without quoting secrets', async () => {
    const put = (body: object): Promise<string> => call('PUT', '/api/v1/connectors/lake', body)
    const url = 'http://user:hunter2@127.0.0.1/'
    for (const text of [
      await put({ definition: { ...lake, url } }),
      (await apply({ ...lake, url })).stderr,
    ]) {
      assert.match(text, /must not contain credentials/)
      assert.doesNotMatch(text, /hunter2/)
    }
    assert.match(await put({ definition: { ...lake, authorizationFile: '../token' } }), /not a path/)
    assert.match(await put({ definition: { ...lake, deadLetters: 'lake' } }), /must name another queue/)
    assert.match(await put({ definition: lake, revision: 7 }), /CONNECTOR_CONFLICT/)
    assert.match(await put({ definition: { ...lake, maxBytes: 1024 } }), /QUEUE_TOO_LARGE/)
    assert.match(await call('DELETE', '/api/v1/queues/lake'), /CONNECTOR_CONFLICT/)
    assert.match(await call('POST', '/api/v1/connectors/lake/resync', {}), /"partitions":0/)
  })

  it('keeps the backlog through an update, and sends it once the secret exists', async () => {
    assert.equal((await apply(lake, '--revision', '0')).stdout, 'lake: updated, revision 1\n')
    await writeFile(join(directory, 'token'), `${TOKEN}\n`)
    await untilConnector(({ messages, state }) => messages === 0 && state === 'connected')
    const sent = server.requests.flatMap(({ json }) => (json as { messages: { topic: string }[] }).messages)
    assert.equal(new Set(sent.map(({ topic }) => topic)).size, 20)
    const [list, show] = await Promise.all([cli('connectors'), cli('connectors', 'show', 'lake')])
    assert.match(list.stdout, /^lake +http +/m)
    assert.match(show.stdout, /authorizationFile +token/)
    assert.ok(!show.stdout.includes(TOKEN))
  })

  it('deletes the connector', async () => {
    assert.equal((await cli('connectors', 'delete', 'lake')).code, 0)
    await until(async () => (await call('GET', '/api/v1/connectors/lake')).includes('CONNECTOR_UNKNOWN'))
    await until(async () => !(await call('GET', '/metrics')).includes('grapevine_connector_up'))
  })
})
