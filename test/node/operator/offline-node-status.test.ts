import assert from 'node:assert/strict'
import type { Member } from '../../../core/ports/membership.ts'
import {
  nodeOfMember,
  offlineNodeStatus,
  replacedNamesOf,
  spooledNamesOf,
} from '../../../src/node/operator/offline-node-status.ts'

type Cluster = Parameters<typeof offlineNodeStatus>[0]

/** `members` maps each member id to the configured id of the node that the member belongs to. */
function clusterOf(
  members: Readonly<Record<string, string>>,
  absentNodes: readonly string[],
  failedOver: readonly string[] = [],
): Cluster {
  const known = new Set([...Object.keys(members), ...absentNodes])
  return {
    coordinator: {
      absentNodes,
      members: Object.entries(members).map(([nodeId, machine]): Member => ({
        nodeId,
        machine,
        incarnation: 1,
        peerId: '',
        addresses: [],
        state: 'ready',
        version: '',
        mqttAddress: '',
        adminUrl: '',
        startedAtMs: 0,
      })),
      hasReplicaOnMember: () => false,
      knownNodes: {
        retired: new Set(),
        isRetired: () => false,
        retirementOf: () => undefined,
        lastOf: nodeId => (known.has(nodeId) ? { incarnation: 1, rejoinSequence: undefined } : undefined),
      },
      replication: {
        records: {
          isPromoted: () => false,
          replicaHostsOf: () => [],
          wasFailedOver: nodeId => failedOver.includes(nodeId),
        },
      },
    },
    peers: { offlineNodes: absentNodes },
  }
}

describe('Offline nodes', () => {
  const named = (cluster: Cluster): string[] => offlineNodeStatus(cluster).map(({ nodeId }) => nodeId)

  it('are listed once, although messages are spooled for each of their workers', () => {
    const cluster = clusterOf({ a: 'a' }, ['b', 'b.w1', 'b.w2'])
    assert.deepEqual(named(cluster), ['b'])
    assert.deepEqual(spooledNamesOf('b', cluster), ['b', 'b.w1', 'b.w2'])
  })

  it('include a worker separately if its node is online', () => {
    assert.deepEqual(named(clusterOf({ a: 'a', b: 'b' }, ['b.w1'])), ['b.w1'])
  })

  it('are returned by nodeOfMember for their workers, but an offline worker of an online node keeps its own id', () => {
    assert.equal(nodeOfMember('b.w1', clusterOf({ a: 'a' }, ['b', 'b.w1'])), 'b')
    assert.equal(nodeOfMember('b.w1.2', clusterOf({ a: 'a' }, ['b', 'b.w1.2'], ['b.w1'])), 'b')
    assert.equal(nodeOfMember('b.w1', clusterOf({ b: 'b' }, ['b.w1'])), 'b.w1')
    assert.equal(nodeOfMember('rack.w1', clusterOf({ a: 'a' }, ['rack.w1'])), 'rack.w1')
  })

  it('keep their name after a failover gave their processes new member ids', () => {
    const cluster = clusterOf({ a: 'a' }, ['b', 'b.2', 'b.w1.2'], ['b', 'b.w1'])
    assert.deepEqual(named(cluster), ['b'])
    assert.deepEqual(spooledNamesOf('b', cluster), ['b', 'b.2', 'b.w1.2'])
  })

  it('stay separate if an id only looks like a post-failover id, such as rack.2', () => {
    const cluster = clusterOf({ a: 'a' }, ['rack', 'rack.2'])
    assert.deepEqual(named(cluster), ['rack', 'rack.2'])
    assert.deepEqual(spooledNamesOf('rack', cluster), ['rack'])
  })

  it('count as replaced (replacedNamesOf) if their process has rejoined under a new member id, unlike a restarting worker', () => {
    assert.deepEqual(replacedNamesOf('b', clusterOf({ 'b.2': 'b' }, ['b', 'b.w1'])), ['b'])
  })

  it('stay separate if their ids only look like worker ids, such as rack.w1', () => {
    const cluster = clusterOf({ a: 'a' }, ['rack.w1', 'rack.w2'])
    assert.deepEqual(named(cluster), ['rack.w1', 'rack.w2'])
    assert.deepEqual(spooledNamesOf('rack', cluster), [])
  })
})
