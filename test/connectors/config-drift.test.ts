import assert from 'node:assert/strict'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { NodeConfigInput } from '../../src/config/schema.ts'
import type { LogFields, Logger } from '../../core/ports/logger.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { adminRequest } from '../data-tools/sample-data.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { eventually } from '../support/polling.ts'

describe('connectors and queues that were edited in the configuration', () => {
  const { configOf, start } = inProcessNodes()
  let receiver: AnsweringServer
  before(async () => void (receiver = await AnsweringServer.start(() => ({ status: 204 }))))
  after(() => receiver.stop())

  const sink = (path: string) => ({
    name: 'lake',
    type: 'http' as const,
    url: receiver.url + path,
    filters: ['a', 'b'],
  })
  const jobs = { name: 'jobs', filters: ['x', 'y'] }

  /** Starts the node with these sections, and returns its warnings about them. */
  async function startWith(sections: NodeConfigInput) {
    const logged: string[] = []
    const warn = (message: string, fields?: LogFields): void => {
      if (fields?.['event'] === 'config.not-applied') logged.push(message)
    }
    const logger: Logger = { ...silentLogger, warn, child: () => logger }
    const node = await start(configOf('a', sections), logger)
    const shown = async (): Promise<string[]> => {
      const { ready, checks } = (await adminRequest(node, 'GET', 'status')) as NodeStatusView
      assert(ready)
      return checks.filter(({ warns }) => warns).map(({ detail }) => detail)
    }
    return { node, logged, shown }
  }

  beforeEach(async () => {
    const { node, logged } = await startWith({ connectors: [sink('/old')], queues: { declared: [jobs] } })
    await eventually(() => adminRequest(node, 'GET', 'connectors/lake'))
    await node.stop()
    assert.deepEqual(logged, [])
  })

  it('names the differing keys and the remedy in the log and the status, until the edit is applied', async () => {
    const declared = [{ ...jobs, maxAgeMs: 60_000, partitions: 2 }]
    const { node, logged, shown } = await startWith({ connectors: [sink('/new')], queues: { declared } })
    assert.equal(logged.length, 2)
    assert.match(
      logged[0] ?? '',
      /^queue jobs differs .*\(maxAgeMs, partitions\).* queues update jobs and grapevine queues resize jobs$/,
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

  it('ignores the order of filters, and a definition that is applied while the node runs', async () => {
    const declared = [{ ...jobs, filters: ['y', 'x'] }]
    const { node, logged, shown } = await startWith({ connectors: [sink('/old')], queues: { declared } })
    await adminRequest(node, 'PUT', 'connectors/lake', { definition: sink('/new') })
    assert.deepEqual([logged, await shown()], [[], []])
  })

  it('warns that a connector which was removed from the configuration is still active', async () => {
    const { node, logged, shown } = await startWith({ queues: { declared: [jobs] } })
    assert.match(logged.join('\n'), /^connector lake was removed .* grapevine connectors delete lake$/)
    await adminRequest(node, 'DELETE', 'connectors/lake')
    assert.deepEqual(await shown(), [])
  })
})
