import assert from 'node:assert/strict'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'
import { printableName } from '../../cli/views/table.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { adminRequest, createSession, publish, type NodeAddress } from '../data-tools/sample-data.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { runCli } from './run-cli.ts'
import { eventually } from '../support/polling.ts'

async function output({ adminUrl }: NodeAddress, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli([...args, '--admin', adminUrl])
  assert.equal(code, 0, stderr)
  return stdout
}

describe('what the overview commands show', () => {
  const { configOf, start } = inProcessNodes()
  let receiver: AnsweringServer
  before(async () => void (receiver = await AnsweringServer.start(() => ({ status: 204 }))))
  after(() => receiver.stop())

  it('warns of a failing connector in status without failing /ready, and does not mistake its backlog for a client', async () => {
    const sink = { type: 'http' as const, url: receiver.url, filters: ['to/#'] }
    const connectors = [
      { ...sink, name: 'lake', secretFile: 'key' },
      { ...sink, name: 'healthy', partitions: 2 },
    ]
    const node = await start(
      configOf('a', { connectors, queues: { declared: [{ name: 'jobs', filters: ['to/+'] }] } }),
    )
    await createSession(node, 'device')
    await publish(node, [['to/device', 'x']])
    for (const [name, state] of Object.entries({ lake: 'failing', healthy: 'connected' }))
      await eventually(async () =>
        assert.equal(((await adminRequest(node, 'GET', `connectors/${name}`)) as ConnectorView).state, state),
      )

    const [status, explanation, queues] = await Promise.all([
      output(node, 'status'),
      output(node, 'explain', 'to/device'),
      output(node, 'queues'),
    ])
    assert.match(
      status,
      /: ready\n[^]*\nWARNING +connector lake: failing, backlog 1 message, oldest .*: cannot read the secret key/,
    )
    assert.equal((await fetch(`${node.adminUrl}/ready`)).status, 200)
    assert.match(explanation, /clients of a: 1\n {2}device .*\n\n/)
    assert.match(explanation, /durable queues: 1\n {2}jobs +to\/\+\n\nconnectors: 2\n/)
    assert.doesNotMatch(explanation, /\\u\{0\}|\$share/)
    assert.deepEqual(queues.match(/^\w+(?=.*backlog of a connector$)/gm), ['healthy', 'lake'])
  })

  it('tells apart client ids that differ only in spaces', async () => {
    const node = await start(configOf('a'))
    for (const clientId of ['a b', 'a  b', ' a b', 'a b ']) await createSession(node, clientId)
    const ids = (await output(node, 'sessions')).match(/^(".*"|a b)(?= {2})/gm) ?? []
    assert.deepEqual(ids.toSorted(), ['" a b"', '"a  b"', '"a b "', 'a b'])
    assert.deepEqual(['"a b "', 'a\u00a0b'].map(printableName), ['""a b ""', 'a\\u{a0}b'])
  })
})
