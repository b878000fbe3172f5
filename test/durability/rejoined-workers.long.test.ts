import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { ClusterStatus } from '../../src/schemas/admin/node-status.ts'
import { spawnCli } from '../cli/run-cli.ts'
import { nodeLossCluster, connected } from './node-loss-cluster.ts'
import { eventually, polling } from '../support/polling.ts'

/** Long enough that a busy machine causes no failover. */
const LEASE = { leaseTtlMs: 8000, failoverAfterMs: 8000 }

const { until } = polling({ intervalMs: 200 })

describe('A node with workers that is replaced during its failover', function () {
  this.timeout(400_000)
  const { brokers, boot, loseNode, connect, dataDir } = nodeLossCluster()

  const get = (node: string, path: string): Promise<Response> =>
    fetch(`${brokers.get(node)?.adminUrl}${path}`)
  const status = async (node: string, prefix = ''): Promise<ClusterStatus> =>
    ((await (await get(node, `${prefix}/api/v1/status`)).json()) as { cluster: ClusterStatus }).cluster

  async function run(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await spawnCli(args)
    assert.equal(code, 0, stderr)
    return stdout
  }

  it('rejoins under the same node id with all its workers, takes its sessions back, and can be restored from a backup', async () => {
    await boot('b', { ...LEASE, workers: 2 })
    await boot('a', { ...LEASE, workers: 2 })
    const clientIds = Array.from({ length: 8 }, (_, i) => `sensor-${i}`)
    for (const clientId of clientIds) {
      const client = connect('a', { clientId, clean: true })
      await connected(client)
      await client.endAsync()
    }
    await until(async () =>
      (await status('b')).members.every(({ replica }) => replica?.behindSinceMs === null),
    )
    // Draining the only other node keeps the failover from completing.
    const drain = await fetch(`${brokers.get('b')?.adminUrl}/api/v1/drain`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ force: true }),
    })
    assert.equal(drain.status, 202)
    await loseNode('a')
    await until(
      async () =>
        (await status('b')).members.filter(({ promotedReplica }) => promotedReplica === 'b').length === 2,
    )

    await boot('a', { ...LEASE, workers: 2 })
    await until(async () => (await status('b')).members.map(({ nodeId }) => nodeId).join() === 'a,b')
    assert.match(await (await get('b', '/api/v1/routes')).text(), /"a\.w1\.2"/)
    assert.equal((await status('b', '/nodes/a')).nodeId, 'a')
    await until(async () => (await status('a')).local.sessions === clientIds.length)
    const assertSessions = async (): Promise<void> => {
      for (const clientId of clientIds) {
        const client = connect('a', { clientId, clean: false })
        assert.equal((await connected(client)).sessionPresent, true, clientId)
        await client.endAsync()
      }
    }
    await assertSessions()

    const [file, config] = [join(dataDir('a'), '../backup'), join(dataDir('a'), '../grapevine.yaml')]
    await eventually(() => run('backup', file, '--admin', brokers.get('a')?.adminUrl ?? ''))
    // Both nodes are killed, so that the sessions do not fail over.
    await Promise.all(Array.from(brokers.values(), broker => broker.kill()))
    await rm(dataDir('a'), { recursive: true })
    // The restore is refused until the leases of the workers of `a` have expired.
    const output = await eventually(() => run('restore', file, '--config', config, '--discard-replica'))
    assert.match(output, /: 8 sessions[^\n]*\n$/)
    await Promise.all(['a', 'b'].map(id => boot(id, { ...LEASE, workers: 2, failoverAfterMs: 600_000 })))
    await assertSessions()
  })
})

describe('A replicated node with sessions.onStop: keep that restarts with fewer workers', function () {
  this.timeout(120_000)
  const { brokers, boot, connect } = nodeLossCluster()

  it('drains and removes the surplus worker, and keeps every session', async () => {
    await Promise.all([boot('b', LEASE), boot('a', { ...LEASE, workers: 2, onStop: 'keep' })])
    const clientIds = Array.from({ length: 8 }, (_, i) => `sensor-${i}`)
    const resume = async (clientId: string): Promise<boolean> => {
      const client = connect('a', { clientId, clean: false })
      const { sessionPresent } = await connected(client)
      await client.endAsync()
      return sessionPresent
    }
    for (const clientId of clientIds) await resume(clientId)
    await brokers.get('a')?.stop()
    await boot('a', { ...LEASE, workers: 1, onStop: 'keep' })
    const outcome = (): string | undefined =>
      /"worker\.retire[\w-]+"/.exec(brokers.get('a')?.output ?? '')?.[0]
    await until(() => outcome() !== undefined)
    assert.equal(outcome(), '"worker.retired"')
    for (const clientId of clientIds) assert.equal(await resume(clientId), true, clientId)
  })
})
