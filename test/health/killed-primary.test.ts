import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { until } from '../support/polling.ts'
import { startPrivateEtcd } from '../support/private-etcd.ts'

describe('A node without sessions whose primary process is killed', function () {
  this.timeout(120_000)

  it('is reported as down, although its workers stop in an orderly way', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-health-'))
    const etcd = await startPrivateEtcd()
    const start = (nodeId: string, workers: number): BrokerProcess =>
      BrokerProcess.withFlags(join(directory, nodeId), {
        'node.id': nodeId,
        'node.workers': String(workers),
        'mesh.host': '127.0.0.1',
        'mesh.port': '0',
        'coordination.store': 'etcd',
        'coordination.etcd.endpoints': etcd.url,
        'sessions.replicationFactor': '1',
      })
    const [a, b] = [start('a', 1), start('b', 2)]
    async function isReported(): Promise<boolean> {
      const response = await fetch(`${a.adminUrl}/api/v1/health`)
      const { warnings } = (await response.json()) as { warnings: HealthWarning[] }
      return warnings.map(({ kind, nodes }) => `${kind} ${nodes.join()}`).includes('node-down b')
    }
    try {
      await Promise.all([a.untilReady(), b.untilReady()])
      await b.stop('SIGKILL')
      await until(isReported)
    } finally {
      await Promise.all([a.stop('SIGKILL'), b.stop('SIGKILL')])
      await etcd.close()
      await rm(directory, { recursive: true, force: true, maxRetries: 5 })
    }
  })
})
