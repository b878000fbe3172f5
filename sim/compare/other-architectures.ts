/**
 * Models of the alternative architectures, on the same workload and costs. None is implemented here: each figure is
 * assumed or derived from Grapevine's costs, and states its origin.
 */
import { IN_USE_MAX } from '../../coordination/store/store-size.ts'
import {
  words,
  type Architecture,
  type Demand,
  type PropertyName,
  type PropertyValue,
  type TextCell,
} from './architecture.ts'
import { assumed, computed, constant, type Figure } from './figure.ts'
import { clientsUntilFull, type SharedCosts } from './shared-costs.ts'

export function otherArchitectures(shared: SharedCosts): readonly Architecture[] {
  return [everythingInEtcd, customRaft, consistentHashing, kafka, redis, pureGossip].map(model =>
    model(shared),
  )
}

type Given = Record<Exclude<PropertyName, 'clientsMax'>, PropertyValue> &
  Record<'claimsWall' | 'changesWall' | 'storeBytes' | 'nodeBytes', Figure>

/** `storeLimit` is the capacity in bytes of the store that takes etcd's place. */
function model(
  shared: SharedCosts,
  name: string,
  design: string,
  storeLimit: number,
  cells: Given,
  needed: Demand = shared.needed,
): Architecture {
  const { claimsWall, changesWall, storeBytes, nodeBytes } = cells
  const clientsMax = clientsUntilFull(
    shared,
    needed,
    claimsWall,
    changesWall,
    { ...storeBytes, limit: storeLimit },
    nodeBytes,
  )
  return { name, design, needed, cells: { ...cells, clientsMax } }
}

const assumedText = (
  text: string,
  verdict: TextCell['verdict'],
  ...reasons: [string, ...string[]]
): TextCell => words(text, verdict, 'assumed', ...reasons)

function everythingInEtcd(shared: SharedCosts): Architecture {
  const {
    plan,
    constants,
    sessionRecords,
    subscriptionRecords,
    hybridRetained,
    hop,
    roundTrip,
    subscriptions,
  } = shared
  const { values } = constants
  const { replicas } = plan.compare
  const writes = assumed(
    5_000,
    'published etcd rate: about 5,000 writes per second of 1 KB on an SSD; each claim or subscription is one ' +
      'write',
  )
  return model(
    shared,
    'all in etcd',
    'A record in etcd for every session, subscription and retained message; every node caches them by watches.',
    plan.limits.etcdQuotaGb * 1e9 * IN_USE_MAX,
    {
      spreadP99: computed(
        'a write and its watch event, without queueing',
        [constant(values['etcd.writeMsP99'], 'a write to etcd, P99'), roundTrip],
        (write, way) => write + way / 2,
      ),
      publishHops: assumed(1, 'every node knows every subscriber, as in Grapevine'),
      publishMs: hop,
      claimMs: assumed(50, 'the published P99 of an etcd write; unbounded in a storm above 5,000 per second'),
      claimsWall: writes,
      changesWall: writes,
      storeBytes: computed(
        'records of sessions, subscriptions and retained messages',
        [sessionRecords, subscriptionRecords, hybridRetained],
        sum,
      ),
      nodeBytes: assumed(subscriptions * 500, 'every node caches all subscriptions, 500 B each'),
      syncs: assumed(
        1000 * replicas,
        `${replicas} members fsync each write, although etcd batches concurrent writes`,
      ),
      owners: assumedText('never', 'good', 'etcd compares and swaps; fencing is up to the nodes'),
      death: assumedText('its queued messages', 'bad', 'queues are only on the node’s disk'),
      partition: assumedText(
        'the minority stops',
        'warn',
        'a node without etcd can neither claim nor subscribe',
      ),
      wildcards: assumedText('all', 'good', 'every node has a tree of all filters'),
      parts: assumedText('brokers', 'good', 'etcd is embedded in the first brokers'),
      effort: assumed(0, 'the baseline for the other estimates'),
    },
  )
}

function customRaft(shared: SharedCosts): Architecture {
  const { plan, sessionRecords, subscriptionRecords, hop, roundTrip, plainIndex } = shared
  const { replicas, syncMs } = plan.compare
  const intervalMs = Math.max(100, syncMs)
  return model(
    shared,
    'custom Raft',
    'A custom replicated state machine for sessions; subscriptions are replicated in the background.',
    plan.limits.memoryPerNodeGb * 1e9,
    {
      spreadP99: computed(
        'proposed in the background, at the latest with the next batch',
        [assumed(intervalMs, `batches are written every ${intervalMs} ms`), roundTrip],
        (batch, trip) => batch + trip,
      ),
      publishHops: assumed(1, 'every node knows every subscriber, as in Grapevine'),
      publishMs: hop,
      claimMs: assumed(10, 'design estimate: P99 of 10 ms, pipelined, with asynchronous disk writes'),
      claimsWall: assumed(
        50_000,
        'lower end of the design estimate: 50,000 to 250,000 writes per second in entries of 1,000',
      ),
      changesWall: assumed(1_000_000, 'design estimate: a million subscriptions per second, batched'),
      storeBytes: computed(
        'state machines hold sessions and subscriptions in memory',
        [sessionRecords, subscriptionRecords],
        sum,
      ),
      nodeBytes: plainIndex,
      syncs: assumed(
        (1000 / Math.max(1, shared.needed.claims)) * (1000 / intervalMs) * replicas,
        `${replicas} members fsync every ${intervalMs} ms regardless of load (an fsync takes ${syncMs} ms); up ` +
          `to ${intervalMs} ms of claims can be lost`,
      ),
      owners: assumedText(
        'only if members lose power together',
        'warn',
        'a majority decides, but entries not yet on disk are lost',
      ),
      death: assumedText(
        'its queued messages',
        'bad',
        'sessions’ owners are replicated, their queues are not',
      ),
      partition: assumedText('the minority stops', 'warn', 'claims need a majority'),
      wildcards: assumedText('all', 'good', 'every node has a tree of all filters'),
      parts: assumedText('brokers', 'good', 'consensus is inside the brokers'),
      effort: assumed(20, 'design estimate, with an existing Raft library'),
    },
  )
}

function consistentHashing(shared: SharedCosts): Architecture {
  const { connectsOfNodes, hop, memberlistPropagationMs, memberlistChangesPerSecond, plainIndex } = shared
  const { syncMs } = shared.plan.compare
  return model(
    shared,
    'hashing + gossip',
    'Consistent hashing assigns client ids to nodes; memberlist propagates subscriptions; state is replicated to ' +
      'three nodes by quorum.',
    Infinity,
    {
      spreadP99: memberlistPropagationMs,
      publishHops: assumed(
        2,
        'a client that reaches a node other than its owner is proxied; one more hop reaches the subscriber',
      ),
      publishMs: computed('two hops', [hop, assumed(2, 'hops, as above')], product),
      claimMs: computed(
        'two of three replicas fsync and respond',
        [
          shared.roundTrip,
          assumed(10, 'P99 is ten times the round trip'),
          assumed(syncMs, `an fsync takes ${syncMs} ms (--sync-ms)`),
        ],
        (trip, factor, sync) => trip * factor + sync,
      ),
      claimsWall: connectsOfNodes,
      changesWall: memberlistChangesPerSecond,
      storeBytes: assumed(0, 'nothing central'),
      nodeBytes: plainIndex,
      syncs: assumed(2_000, 'two of three replicas fsync each claim before it commits'),
      owners: assumedText(
        'whenever nodes see different rings',
        'bad',
        'the ring follows each node’s view of membership, and these views can differ',
      ),
      death: assumedText('little: two replicas are left', 'good', 'state is written to two of three nodes'),
      partition: assumedText(
        'both sides serve every client',
        'bad',
        'each side’s ring assigns its own owner',
      ),
      wildcards: assumedText('all', 'good', 'every node has a tree of all filters'),
      parts: assumedText('brokers', 'good', 'nothing else'),
      effort: assumed(16, 'design estimate: 3 to 4 months'),
    },
    shared.neededAtHome,
  )
}

function kafka(shared: SharedCosts): Architecture {
  const { plan, connectsOfNodes, hop, roundTrip, plainIndex, sessionRecords, subscriptionRecords } = shared
  const { replicas } = plan.compare
  return model(
    shared,
    'Kafka',
    'Every change of state is an event in Kafka; each broker rebuilds its view by reading all of them.',
    Infinity,
    {
      spreadP99: computed(
        'written to all replicas, then read by every node',
        [
          roundTrip,
          assumed(40, 'P99 is forty times a round trip: replication, batching at both ends and long polling'),
        ],
        product,
      ),
      publishHops: assumed(2, 'to Kafka, and from it'),
      publishMs: computed(
        'two hops and the replication between them',
        [hop, roundTrip, assumed(2, 'hops, as above')],
        (one, trip, hops) => one * hops + trip,
      ),
      claimMs: computed('an event to all replicas', [roundTrip, assumed(40, 'as a subscription')], product),
      claimsWall: connectsOfNodes,
      changesWall: assumed(500_000, 'one broker core reads and applies half a million events per second'),
      storeBytes: computed(
        `compacted topics, ${replicas} replicas`,
        [sessionRecords, subscriptionRecords, assumed(replicas, `${replicas} replicas`)],
        (sessions, subscriptions, copies) => (sessions + subscriptions) * copies,
      ),
      nodeBytes: plainIndex,
      syncs: assumed(0, 'Kafka leaves flushing to the operating system and relies on replication'),
      owners: assumedText(
        'while a group rebalances',
        'warn',
        'a paused consumer assumes it still owns its partitions until its next poll',
      ),
      death: assumedText('nothing that is in the log', 'good', 'all state is in Kafka'),
      partition: assumedText('nodes cut off from Kafka stop', 'warn', 'no state without the log'),
      wildcards: assumedText('all', 'good', 'every node has a tree of all filters'),
      parts: assumedText('brokers, Kafka and its controllers', 'bad', 'two clusters, each with its tuning'),
      effort: assumed(24, 'design estimate: 4 to 6 months'),
    },
  )
}

function redis(shared: SharedCosts): Architecture {
  const { plan, filters, hop, roundTrip, sessionRecords, connectsOfNodes } = shared
  const { workload, limits } = plan
  const shards = 6
  const retained = workload.clients * workload.retainedPerClient
  const mean =
    (1 - workload.retainedLargeShare) * workload.retainedSmallBytes +
    workload.retainedLargeShare * workload.retainedLargeBytes
  const operations = assumed(
    100_000 * shards,
    `${shards} shards of 100,000 simple operations per second, from Redis’s own benchmark`,
  )
  return model(
    shared,
    'Redis Cluster',
    'Sessions in hashes, subscriptions as Redis Pub/Sub channels, retained messages as strings.',
    limits.memoryPerNodeGb * 1e9 * shards,
    {
      spreadP99: computed('a command', [roundTrip, assumed(5, 'P99 is five times a round trip')], product),
      publishHops: assumed(2, 'to Redis and from it; a cluster also broadcasts to every shard'),
      publishMs: computed('two hops', [hop, assumed(2, 'hops, as above')], product),
      claimMs: computed('a script', [roundTrip, assumed(5, 'P99 is five times a round trip')], product),
      claimsWall: computed('whichever saturates first', [operations, connectsOfNodes], Math.min),
      changesWall: operations,
      storeBytes: computed(
        'all of it in memory: sessions, a channel per filter and node, retained messages',
        [
          sessionRecords,
          assumed(filters * 200, 'a channel takes 200 B'),
          assumed(retained * (mean + 100), 'a retained message takes 100 B plus its payload'),
        ],
        sum,
      ),
      nodeBytes: assumed(0, 'nodes query Redis'),
      syncs: assumed(
        (1000 / Math.max(1, shared.needed.claims)) * shards * 2,
        'each shard and its replica fsync once per second',
      ),
      owners: assumedText(
        'after a failover',
        'bad',
        'replication is asynchronous, so an acknowledged claim can be lost',
      ),
      death: assumedText('its queued messages', 'bad', 'queues are only on the node’s disk'),
      partition: assumedText(
        'writes are lost',
        'bad',
        'masters on the minority side accept writes until they detect the partition',
      ),
      wildcards: assumedText(
        'no: exact channels only',
        'bad',
        'Redis tests patterns one by one and has no topic levels',
      ),
      parts: assumedText('brokers, 6 Redis', 'warn', '3 masters with a replica each at least'),
      effort: assumed(12, 'design estimate: 2 to 3 months'),
    },
  )
}

function pureGossip(shared: SharedCosts): Architecture {
  const { hop, memberlistPropagationMs, memberlistChangesPerSecond, plainIndex } = shared
  return model(
    shared,
    'pure gossip',
    'No coordination: last-write-wins ownership, subscriptions as a CRDT, everything by gossip.',
    Infinity,
    {
      spreadP99: memberlistPropagationMs,
      publishHops: assumed(1, 'every node knows every subscriber, as in Grapevine'),
      publishMs: hop,
      claimMs: assumed(0.001, 'no other node is consulted'),
      // A claim propagates like any other gossip message.
      claimsWall: memberlistChangesPerSecond,
      changesWall: memberlistChangesPerSecond,
      storeBytes: assumed(0, 'nothing central'),
      nodeBytes: computed(
        'filters with the clocks that merge them',
        [plainIndex, assumed(2, 'a version vector is as large as the filter')],
        product,
      ),
      syncs: assumed(1_000, 'each node writes its own claims'),
      owners: assumedText(
        'until gossip converges',
        'bad',
        'the last write wins once it has reached every node',
      ),
      death: assumedText('its queued messages', 'bad', 'queues are only on the node’s disk'),
      partition: assumedText(
        'both sides serve every client',
        'bad',
        'nothing prevents it; merging drops one side’s sessions',
      ),
      wildcards: assumedText('all', 'good', 'every node has a tree of all filters'),
      parts: assumedText('brokers', 'good', 'nothing else'),
      effort: assumed(32, 'design estimate: 6 to 8 months'),
    },
  )
}

function sum(...values: number[]): number {
  return values.reduce((total, value) => total + value, 0)
}

function product(...values: number[]): number {
  return values.reduce((total, value) => total * value, 1)
}
