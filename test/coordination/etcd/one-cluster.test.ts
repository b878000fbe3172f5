import assert from 'node:assert/strict'
import type { EtcdEndpoint, EtcdEndpoints } from '../../../coordination/etcd/etcd-endpoints.ts'
import { OneCluster } from '../../../coordination/etcd/one-cluster.ts'

/** A fake etcd endpoint that reports `clusterId`, or is unreachable while `clusterId` is undefined. */
class Member {
  clusterId: string | undefined
  readonly url = 'http://member'
  readonly client = {
    kv: {
      range: async () => {
        if (this.clusterId === undefined) throw new Error('14 UNAVAILABLE: No connection established')
        return { header: { cluster_id: this.clusterId } }
      },
    },
  }

  constructor(clusterId: string | undefined) {
    this.clusterId = clusterId
  }

  async authenticate(): Promise<void> {}
}

describe('OneCluster', () => {
  let members: Member[]
  let cluster: OneCluster

  const start = async (...clusterIds: (string | undefined)[]): Promise<void> => {
    members = clusterIds.map(id => new Member(id))
    cluster = new OneCluster({ all: members } as unknown as EtcdEndpoints, Buffer.from('key'))
    assert.equal(await cluster.choose(0), undefined)
  }
  const admit = (index: number): Promise<void> => cluster.admit(members[index] as unknown as EtcdEndpoint, 0)
  const set = (...clusterIds: (string | undefined)[]): void =>
    members.forEach((member, i) => {
      member.clusterId = clusterIds[i]
      cluster.left(member as unknown as EtcdEndpoint)
    })

  it('switches to a rebuilt etcd cluster, even before all endpoints are back', async () => {
    await start('old', 'old', 'old')
    await admit(0)
    set(undefined, 'new', undefined)
    await admit(1)
    set('new', 'new', 'new')
    await admit(0)
  })

  it('stays with the old cluster while any endpoint serves it', async () => {
    await start('old', 'old', 'old')
    set('new', 'new', 'old')
    await assert.rejects(admit(0), /another etcd cluster/)
    await admit(2)
  })

  it('does not switch to a cluster that was already rejected at startup', async () => {
    await start('old', 'old', 'other')
    set(undefined, undefined, 'other')
    await assert.rejects(admit(2), /another etcd cluster/)
  })

  it('adopts the first cluster that responds if none did at startup', async () => {
    await start(undefined, undefined)
    set(undefined, 'late')
    await admit(1)
  })
})
