import assert from 'node:assert/strict'
import { encodeFrame } from '../../core/ports/member-requests.ts'
import { createAdminServer } from '../../src/admin/admin-server.ts'
import type { SortedSessionsView } from '../../src/schemas/admin/sorted-sessions.ts'
import type { ClusterStatus } from '../../src/schemas/admin/node-status.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { adminOptions, FakeMembers, FakeNode } from './fake-node.ts'

describe('the sorted session listing', function () {
  this.timeout(30_000)
  let mesh: RealMesh
  const request = (query: string, url = mesh.node(0).adminUrl) =>
    fetch(`${url}/api/v1/sorted-sessions?${query}`)
  const clusterStatus = async () =>
    (await (await fetch(`${mesh.node(0).adminUrl}/cluster/status`)).json()) as ClusterStatus

  before(async () => {
    const config = { ...strictBarrier, queues: { sessionMessagesMax: 3 } }
    mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared', config })
    for (const [index, [clientId, messages]] of Object.entries({ a: 1, b: 4, c: 6, d: 2 }).entries()) {
      const client = await mesh.connect(index % 2, clientId, { properties: { sessionExpiryInterval: 600 } })
      await client.subscribeAsync(clientId, { qos: 1 })
      await client.endAsync()
      for (let i = 0; i < messages; i++)
        await mesh.node(index % 2).publish({ topic: clientId, payload: '', qos: 1 })
    }
    await mesh.connect(1, 'e')
  })
  after(() => mesh.close())

  it('sorts, filters and counts the sessions of all nodes', async () => {
    for (const [query, ...expected] of [
      ['', 'abcde', 0, 5],
      ['sort=queued', 'bcdae', 0, 5],
      ['sort=dropped', 'cbade', 0, 5],
      ['sort=queued&limit=2&after=b&afterValue=3', 'cd', 1, 5],
      ['connected=true', 'e', 0, 1],
      ['text=D', 'd', 0, 1],
      ['connected=false&node=node-1', 'bd', 0, 2],
    ] as const) {
      const { sessions, offset, total } = (await (await request(query)).json()) as SortedSessionsView
      assert.deepEqual([sessions.map(({ clientId }) => clientId).join(''), offset, total], expected, query)
    }
    assert.partialDeepStrictEqual(await (await request('prefix=b')).json(), {
      sessions: [{ nodeId: 'node-1', queued: 3, dropped: 1 }],
    })
  })

  it('refuses an invalid query', async () => {
    for (const query of ['sort=age', 'sort=queued&after=b', 'address=nowhere', 'node=node-9', 'limit=0'])
      assert.equal((await request(query)).status, 400, query)
  })

  it('names a node that does not know a parameter as outdated', async () => {
    const status = await clusterStatus()
    const source = new FakeNode()
    source.clusterStatus = () => status
    const members = new FakeMembers()
    members.of('node-1').serve(async () => encodeFrame({ status: 400, type: 'application/json', body: '{}' }))
    const server = await createAdminServer(adminOptions({ source, others: members.of('node-0') }))
    try {
      const { outdated, unresponsive } = (await (
        await request('text=a', server.url)
      ).json()) as SortedSessionsView
      assert.deepEqual([outdated, unresponsive], [['node-1'], []])
    } finally {
      await server.close()
    }
  })

  it('names the nodes that are down or failing over', async () => {
    const { members } = await clusterStatus()
    const source = new FakeNode()
    const status = {
      ...source.clusterStatus(),
      members: members.slice(1).map(member => ({ ...member, promotedReplica: 'node-0' })),
      offline: [{ nodeId: 'node-2', replicaHost: null, isReplicaAvailable: false }],
    }
    source.clusterStatus = () => status
    const server = await createAdminServer(adminOptions({ source, others: new FakeMembers().of('node-0') }))
    try {
      assert.partialDeepStrictEqual(await (await request('', server.url)).json(), {
        total: 1,
        unresponsive: ['node-2', 'node-1'],
      })
    } finally {
      await server.close()
    }
  })
})
