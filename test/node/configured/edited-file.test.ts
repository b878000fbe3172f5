import assert from 'node:assert/strict'
import type { LogFields, Logger } from '../../../core/ports/logger.ts'
import type { NodeConfigInput } from '../../../src/config/schema.ts'
import type { QueueView } from '../../../src/schemas/admin/queues.ts'
import type { NodeStatusView } from '../../../src/schemas/admin/status.ts'
import { inProcessNodes, type StartedNode } from '../../data-tools/in-process-nodes.ts'
import { adminRequest, publish } from '../../data-tools/sample-data.ts'
import { AnsweringServer } from '../../support/answering-server.ts'
import { eventually, until } from '../../support/polling.ts'
import { silentLogger } from '../../support/silent-logger.ts'

describe('a node whose configuration file was edited', () => {
  const { configOf, start } = inProcessNodes()
  let receiver: AnsweringServer
  beforeEach(async () => {
    receiver = await AnsweringServer.start(({ url }) => ({
      status: url?.endsWith('/old') === true ? 503 : 204,
    }))
  })
  afterEach(() => receiver.stop())

  const sink = (path: string) => ({
    name: 'lake',
    type: 'http' as const,
    url: receiver.url + path,
    filters: ['a', 'b'],
  })
  const jobs = { name: 'jobs', filters: ['x', 'y'] }
  const dropping = (filter: string) => ({ name: 'noise', filters: [filter], drop: true as const })
  const queueOf = async (node: StartedNode) =>
    ((await adminRequest(node, 'GET', 'queues')) as { queues: QueueView[] }).queues.find(
      ({ name }) => name === 'jobs',
    )

  /** Starts the node with the original file, in which these sections are replaced, and returns its warnings. */
  async function startWith(sections: NodeConfigInput = {}) {
    const logged: string[] = []
    const warn = (message: string, fields?: LogFields): void => {
      if (['config.not-applied', 'queue.missing'].includes(String(fields?.['event']))) logged.push(message)
    }
    const logger: Logger = { ...silentLogger, warn, child: () => logger }
    const original = { connectors: [sink('/old')], queues: { declared: [jobs] }, rules: [dropping('y')] }
    const node = await start(configOf('a', { ...original, ...sections }), logger)
    const shown = async (): Promise<string[]> => {
      const { ready, checks } = (await adminRequest(node, 'GET', 'status')) as NodeStatusView
      assert(ready)
      return checks.filter(({ warns }) => warns).map(({ detail }) => detail)
    }
    return { node, logged, shown }
  }

  async function runOriginal(use: (node: StartedNode) => Promise<unknown> = () => Promise.resolve()) {
    const { node, logged } = await startWith()
    await use(node)
    await node.stop()
    assert.deepEqual(logged, [])
  }

  it('applies the edits of a connector, a queue and a rule before it sends or accepts a message', async () => {
    await runOriginal(node => publish(node, [['a', 'backlog']]))
    receiver.requests.length = 0
    const declared = [{ ...jobs, filters: ['x', 'y', 'z'] }]
    const edits = { connectors: [sink('/new')], queues: { declared }, rules: [dropping('x')] }
    const { node, logged, shown } = await startWith(edits)
    await publish(node, [
      ['x', 'dropped by the edited rule'],
      ['y', 'no longer dropped'],
      ['z', 'matches the new filter'],
    ])
    assert.equal((await queueOf(node))?.status?.messages, 2)
    await until(() => receiver.requests.some(({ text }) => text.includes('backlog')))
    for (const { url = '' } of receiver.requests) assert.match(url, /\/new$/)
    assert.deepEqual([logged, await shown()], [[], []])
  })

  it('keeps changes from the admin API, and names the differing keys and the remedy until it is applied', async () => {
    await runOriginal(async node => {
      await adminRequest(node, 'PUT', 'connectors/lake', { definition: sink('/api') })
      await adminRequest(node, 'POST', 'queues/jobs/update', { maxAgeMs: 5000 })
    })
    const declared = [{ ...jobs, maxAgeMs: 60_000, partitions: 2 }]
    const { node, logged, shown } = await startWith({ connectors: [sink('/new')], queues: { declared } })
    assert.equal(logged.length, 2)
    assert.match(
      logged[0] ?? '',
      /^queue jobs differs .*\(maxAgeMs, partitions\).* admin API.* queues update jobs OPTIONS and grapevine queues resize jobs --partitions N$/,
    )
    assert.match(
      logged[1] ?? '',
      /^connector lake differs .*\(url\).* grapevine connectors apply lake --file FILE$/,
    )
    assert.deepEqual(await shown(), logged)

    await adminRequest(node, 'PUT', 'connectors/lake', { definition: sink('/new') })
    await adminRequest(node, 'POST', 'queues/jobs/update', { maxAgeMs: 60_000 })
    assert.match((await shown()).join('\n'), /^queue jobs differs .*\(partitions\).*$/)
  })

  it('refuses a limit that the stored messages exceed, with the remedy', async () => {
    await runOriginal(node => publish(node, [['x', 'm'.repeat(5000)]]))
    const { node, logged } = await startWith({ queues: { declared: [{ ...jobs, maxBytes: 1024 }] } })
    assert.match(
      logged.join('\n'),
      /^queue jobs .*more than its new limit of 1024.*--force.* update jobs OPTIONS$/,
    )
    assert.partialDeepStrictEqual(await queueOf(node), { sharesDisk: true, status: { messages: 1 } })
  })

  it('ignores the order of filters, and a definition that is applied while the node runs', async () => {
    await runOriginal()
    const { node, logged, shown } = await startWith({
      queues: { declared: [{ ...jobs, filters: ['y', 'x'] }] },
    })
    await adminRequest(node, 'PUT', 'connectors/lake', { definition: sink('/new') })
    assert.deepEqual([logged, await shown()], [[], []])
  })

  it('stops applying a removed rule, but only warns of a removed connector', async () => {
    await runOriginal()
    const { node, logged, shown } = await startWith({ connectors: [], rules: [] })
    await publish(node, [['y', 'no longer dropped']])
    await eventually(async () => assert.equal((await queueOf(node))?.status?.messages, 1))
    assert.match(logged.join('\n'), /^connector lake was removed .* grapevine connectors delete lake$/)
    await adminRequest(node, 'DELETE', 'connectors/lake')
    assert.deepEqual(await shown(), [])
  })
})
