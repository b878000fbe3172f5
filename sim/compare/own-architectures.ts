/**
 * Grapevine's architecture and two variants of it: unbatched claims, and subscriptions propagated through etcd. Most
 * figures come from measurements and from production code in virtual time.
 */
import { IN_USE_MAX } from '../../coordination/store/store-size.ts'
import { EXACT_CHANGE_BYTES } from '../../gossip/wire/delta-codec.ts'
import { coordinationLoad } from '../capacity/coordination-load.ts'
import { expectedStructures } from '../capacity/node-load.ts'
import { words, type Architecture, type PropertyName, type PropertyValue } from './architecture.ts'
import type { ClaimsResult } from './claims-run.ts'
import { assumed, computed, constant, simulated, type Figure } from './figure.ts'
import { clientsUntilFull, hashedIndexBytes, spreadP99, type SharedCosts } from './shared-costs.ts'

export function ownArchitectures(shared: SharedCosts): readonly Architecture[] {
  return [
    {
      name: 'etcd + gossip',
      design:
        'Sessions in etcd, claimed in batches; subscriptions by gossip into bloom filters on every node. Recommended.',
      needed: shared.needed,
      cells: own(shared, {}, true),
    },
    {
      name: '… single claims',
      design: 'The same, but each claim is a separate transaction.',
      needed: shared.needed,
      cells: own(shared, {}, false),
    },
    {
      name: '… by etcd',
      design: 'The same as the first, but subscription changes propagate as records in etcd (mode etcd).',
      needed: shared.needed,
      cells: own(shared, throughEtcd(shared), true),
    },
  ]
}

type Cells = Architecture['cells']

function own(shared: SharedCosts, other: Partial<Record<PropertyName, Figure>>, isBatched: boolean): Cells {
  const { constants, plan, simulations, hop } = shared
  const { values } = constants
  const claimsWall = constant(
    values[isBatched ? 'etcd.claimsPerSecondBatched' : 'etcd.claimsPerSecondSingle'],
    isBatched
      ? 'claims in nested transactions through one etcd'
      : 'claims in single transactions through one etcd',
  )
  const claims = isBatched ? simulations.batched : simulations.single
  const storm = coordinationLoad(plan.workload, 'storm', constants)
  const changesWall =
    other.changesWall ??
    computed(
      'each node applies the changes of all others on one otherwise idle core',
      [constant(values['node.cpuUsPerAppliedChange'], 'CPU time of a change')],
      microseconds => ((1e6 / microseconds) * plan.workload.nodes) / (plan.workload.nodes - 1),
    )
  const storeBytes =
    other.storeBytes ??
    computed(
      'a record per session, and 15 minutes of a storm’s history',
      [constant(values['etcd.bytesPerRecordOnDisk'], 'bytes of a record in etcd’s database')],
      () => storm.databaseBytes,
    )
  const nodeBytes = hashedIndexBytes(shared)
  const limit = plan.limits.etcdQuotaGb * 1e9 * IN_USE_MAX
  const cells: Record<PropertyName, PropertyValue> = {
    spreadP99: other.spreadP99 ?? spreadP99(simulations.gossip, shared, 'gossip'),
    publishHops: simulated(1, 'production routes from the publisher’s node straight to the subscriber’s'),
    publishMs: hop,
    claimMs: claimLatency(claims, isBatched),
    claimsWall,
    changesWall,
    storeBytes,
    nodeBytes,
    syncs: claimSyncs(claims, shared, isBatched),
    clientsMax: clientsUntilFull(
      shared,
      shared.needed,
      claimsWall,
      changesWall,
      { ...storeBytes, limit },
      nodeBytes,
    ),
    owners: words(
      'never',
      'good',
      'simulated',
      'checked by sim chaos for every seed: a claim is a compare-and-swap, and a node without a lease fences ' +
        'itself',
    ),
    death: words(
      'nothing acknowledged, with an in-sync replica',
      'good',
      'simulated',
      'sim chaos loses nodes with their disks, and checks acknowledged messages after the replica is promoted',
    ),
    partition: words(
      'connected clients keep working',
      'good',
      'simulated',
      'sim chaos partitions nodes from each other and from etcd; new sessions need etcd',
    ),
    wildcards: words('all', 'good', 'simulated', 'production code: a tree of wildcards on every node'),
    parts: words('brokers, etcd', 'warn', 'measured', 'the processes that the cluster tests start'),
    effort: assumed(6, 'the initial design estimate: 4 to 6 weeks'),
  }
  return cells
}

function throughEtcd(shared: SharedCosts): Partial<Record<PropertyName, Figure>> {
  const { constants, plan, simulations } = shared
  const { values } = constants
  const { nodes } = plan.workload
  const { bits, patternsOfNodes } = expectedStructures(plan.workload)
  const interestBytes = (nodes * 2 ** bits) / 8 + nodes * LOG_BYTES + patternsOfNodes * PATTERN_BYTES
  const storm = coordinationLoad(plan.workload, 'storm', constants)
  return {
    spreadP99: spreadP99(simulations.etcd, shared, 'records in etcd, watched by every node'),
    changesWall: assumed(
      ETCD_BYTES_PER_SECOND / EXACT_CHANGE_BYTES,
      `etcd accepts ${ETCD_BYTES_PER_SECOND / 1e6} MB/s in values of 10 KB (published: 1,000 such writes per ` +
        `second); a change is ${EXACT_CHANGE_BYTES} B`,
    ),
    storeBytes: computed(
      'session records and history, and the interest of every node: its filter, its patterns, its log',
      [constant(values['etcd.bytesPerRecordOnDisk'], 'bytes of a record in etcd’s database')],
      () => storm.databaseBytes + interestBytes,
    ),
  }
}

const ETCD_BYTES_PER_SECOND = 10e6
/** Assumed size of a node's subscription change log in etcd: `limits.routeLogBytesMax`, beyond which a new snapshot is forced. */
const LOG_BYTES = 1024 * 1024
const PATTERN_BYTES = 40

function claimLatency(result: ClaimsResult | undefined, isBatched: boolean): Figure {
  if (result === undefined) return assumed(1000, 'not simulated: interrupted')
  const done = `${Math.round(result.claims / result.seconds).toLocaleString('en-US')} claims per second completed`
  const how = isBatched ? 'production’s ClaimBatcher' : 'a transaction per claim'
  return simulated(result.p99Ms, `${how} against a store with the measured speed, in virtual time: ${done}`)
}

function claimSyncs(result: ClaimsResult | undefined, { plan }: SharedCosts, isBatched: boolean): Figure {
  const { replicas } = plan.compare
  if (result === undefined || !isBatched)
    return assumed(
      1000 * replicas,
      `${replicas} members fsync each claim separately, although etcd batches concurrent writes`,
    )
  const transactions = (1000 * result.transactions) / result.claims
  return computed(
    `transactions counted in virtual time, times ${replicas} members`,
    [simulated(transactions, 'batches of production’s ClaimBatcher at the rate of a storm')],
    perThousand => perThousand * replicas,
  )
}
