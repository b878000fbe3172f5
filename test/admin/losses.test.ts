import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createAdminServer } from '../../src/admin/admin-server.ts'
import type { ClusterStatus } from '../../src/schemas/admin/node-status.ts'
import { runCli } from '../cli/run-cli.ts'
import { adminOptions, FakeNode } from './fake-node.ts'

describe('The list of losses', () => {
  const promoted = { nodeId: 'node-1', promotedReplica: 'node-2' } as ClusterStatus['members'][number]
  const absences: Record<string, Partial<ClusterStatus>> = {
    'is down': { offline: [{ nodeId: 'node-1', replicaHost: null, isReplicaAvailable: false }] },
    'is failing over': { members: [promoted] },
  }

  for (const [absence, status] of Object.entries(absences))
    it(`says that it lacks the records of a node that ${absence}`, async () => {
      class Node extends FakeNode {
        override clusterStatus(): ClusterStatus {
          return { ...super.clusterStatus(), ...status }
        }
      }
      const server = await createAdminServer(adminOptions({ source: new Node() }))
      try {
        for (const words of [['losses'], ['history', 'charger']])
          assert.match((await runCli([...words, '--admin', server.url])).stdout, /node-1 did not respond/)
      } finally {
        await server.close()
      }
    })

  it('refers to an upgraded node if the node at --admin does not know the request', async () => {
    const notFound = JSON.stringify({ error: { code: 'NOT_FOUND', message: 'no such route' } })
    await using server = createServer((_request, response) => response.writeHead(404).end(notFound))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const { port } = server.address() as AddressInfo
    const { code, stderr } = await runCli(['losses', '--admin', `http://127.0.0.1:${port}`])
    assert.equal(code, 1)
    assert.match(stderr, /if it runs an older release, point --admin at an upgraded node/)
  })
})
