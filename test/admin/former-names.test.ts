import assert from 'node:assert/strict'
import { decodeFrame, encodeFrame } from '../../core/ports/member-requests.ts'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import type { ForwardedResponse } from '../../src/admin/member-proxy.ts'
import { adminOptions, FakeMembers, FakeNode } from './fake-node.ts'

const OFFLINE = [{ nodeId: 'c', replicaHost: 'a', isReplicaAvailable: true }]

describe('the former names of the admin API', () => {
  const members = new FakeMembers()
  let servers: AdminServer[]

  before(async () => {
    const start = (nodeId: string) => {
      const source = new FakeNode()
      const status = { ...source.clusterStatus(), nodeId, offline: OFFLINE }
      source.clusterStatus = () => status
      return createAdminServer(adminOptions({ source, others: members.of(nodeId) }))
    }
    servers = await Promise.all(['a', 'b'].map(start))
  })
  after(() => Promise.all(servers.map(server => server.close())))

  /** Sends a request as a member of release 0.7.0 frames it. */
  async function askAsReleased(url: string): Promise<unknown> {
    const caller = { name: 'loopback', role: 'viewer', from: '127.0.0.1', through: 'old' }
    const frame = await members.of('old').ask('a', encodeFrame({ method: 'GET', url, caller }))
    return JSON.parse((decodeFrame(frame) as ForwardedResponse).body)
  }

  it('are sent to a member of release 0.7.0', async () => {
    assert.partialDeepStrictEqual(await askAsReleased('/api/v1/nodes'), {
      offline: OFFLINE,
      gone: [{ nodeId: 'c', copyAt: 'a', isCopyAtHand: true }],
    })
    assert.partialDeepStrictEqual(await askAsReleased('/api/v1/queues/here'), { queues: [{ underWay: 0 }] })
  })

  it('include the route from which such a member reads the client history', async () => {
    assert.partialDeepStrictEqual(await askAsReleased('/api/v1/story/here?clientId=x'), {
      events: [],
      silent: [],
    })
  })

  it('are hidden from an operator, also through another member', async () => {
    for (const prefix of ['', '/nodes/b']) {
      const api = `${servers[0]!.url}${prefix}/api/v1`
      const { offline, gone } = (await (await fetch(`${api}/nodes`)).json()) as Record<string, unknown>
      assert.deepEqual([offline, gone], [OFFLINE, undefined])
      assert.equal((await fetch(`${api}/story/here?clientId=x`)).status, 404)
    }
  })
})
