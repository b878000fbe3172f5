import assert from 'node:assert/strict'
import { createAdminServer, type AdminServer, type AdminServerOptions } from '../../src/admin/admin-server.ts'
import { adminOptions } from '../admin/fake-node.ts'
import { runCli, type CliResult } from './run-cli.ts'

describe('commands that achieve only part of their work', () => {
  const servers: AdminServer[] = []
  afterEach(() => Promise.all(servers.splice(0).map(server => server.close())))

  async function run(options: Partial<AdminServerOptions>, ...args: string[]): Promise<CliResult> {
    const server = await createAdminServer(adminOptions(options))
    servers.push(server)
    return runCli([...args, '--admin', server.url])
  }

  /** A queue `dead` with five messages in its first partition. No node reports any other partition. */
  function queuesWith(partitions: number, moved: number): Pick<AdminServerOptions, 'queues'> {
    const { queues } = adminOptions()
    const { connector: _connector, ...declaration } = queues.declared()[0]!
    const status = {
      ...queues.here()[0]!,
      name: 'dead',
      messages: 5,
      partition: partitions > 1 ? '0' : undefined,
    }
    return {
      queues: {
        ...queues,
        declared: () => [{ ...declaration, name: 'dead', partitions }],
        here: () => [status],
        republish: () => Promise.resolve(moved),
        redrive: () => Promise.resolve({ redriven: moved, remaining: 5 - moved }),
      },
    }
  }

  for (const action of ['redrive', 'republish'])
    it(`queues ${action} exits with 1 if it leaves messages behind, or misses a partition`, async () => {
      const [complete, partial, unreachable] = await Promise.all([
        run(queuesWith(1, 5), 'queues', action, 'dead'),
        run(queuesWith(1, 3), 'queues', action, 'dead'),
        run(queuesWith(3, 5), 'queues', action, 'dead'),
      ])
      assert.deepEqual([complete.code, partial.code, unreachable.code], [0, 1, 1], complete.stderr)
      assert.match(partial.stdout, /^3 .*; 2 not re/)
      assert.match(unreachable.stderr, /2 partitions did not respond/)
    })

  it('connectors resync exits with 1 if a partition has not started', async () => {
    const { queues, connectors } = adminOptions()
    const declaration = { ...queues.declared()[0]!, partitions: 2 }
    const queue = { ...queues.here()[0]!, name: declaration.name, partition: '0' }
    const counters = { failures: 0, inflight: 0, imported: 0, importsDropped: 0, maxBytes: 1 }
    const here = () => [{ ...counters, queue, state: 'connected', lastError: undefined } as const]
    const options = {
      queues: { ...queues, declared: () => [declaration] },
      connectors: { ...connectors, here, resync: () => 1 },
    }
    const { code, stdout } = await run(options, 'connectors', 'resync', declaration.name)
    assert.equal(code, 1)
    assert.match(stdout, /partitions: 1; not started: 1/)
  })

  it('drain --cancel exits with 1 if a worker does not confirm it', async () => {
    const { code, stdout } = await run({ workers: ['node-0', 'node-0.w1'] }, 'drain', '--cancel')
    assert.equal(code, 1)
    assert.match(stdout, /^node-0\.w1 did not respond and may still be draining/)
  })

  it('refuses flags that the action would ignore', async () => {
    const results = await Promise.all([
      run({}, 'queues', 'resize', 'jobs', '--partitions', '2', '--max-bytes', '1GB'),
      run({}, 'connectors', 'delete', 'lake', '--revision', '3'),
    ])
    assert.deepEqual(
      results.map(({ code }) => code),
      [2, 2],
    )
  })
})
