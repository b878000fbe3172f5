/** Figures shared by several architectures on one workload: its demand, machine costs, and measured and simulated inputs. */
import { nodeSubscriptions } from '../capacity/capacity-plan.ts'
import { coordinationLoad } from '../capacity/coordination-load.ts'
import { interestChanges } from '../capacity/gossip-load.ts'
import { expectedStructures } from '../capacity/node-load.ts'
import type { Constants } from '../constants/constants.ts'
import type { Demand } from './architecture.ts'
import type { ClaimsResult } from './claims-run.ts'
import type { ComparePlan } from './compare-plan.ts'
import { assumed, computed, constant, simulated, type Figure } from './figure.ts'
import type { SpreadResult } from './spread-run.ts'

export interface Simulations {
  readonly batched: ClaimsResult | undefined
  readonly single: ClaimsResult | undefined
  readonly gossip: SpreadResult | undefined
  readonly etcd: SpreadResult | undefined
}

export interface SharedCosts {
  readonly plan: ComparePlan
  readonly constants: Constants
  readonly simulations: Simulations
  /** Rates that a reconnect storm demands if sessions migrate. */
  readonly needed: Demand
  /** Rates that a reconnect storm demands if sessions stay on fixed nodes. */
  readonly neededAtHome: Demand
  /** Sum of each node's distinct wildcard-free filters and per-device wildcards. Excludes other wildcards and shared subscriptions. */
  readonly filters: number
  readonly subscriptions: number
  readonly roundTrip: Figure
  readonly hop: Figure
  /** Maximum connects per second that all nodes together can handle. */
  readonly connectsOfNodes: Figure
  /** Heap bytes of one local subscription, used as the size of an entry in an index that stores whole filters. */
  readonly bytesPerFilter: Figure
  readonly plainIndex: Figure
  /** Assumed total bytes of all session records. */
  readonly sessionRecords: Figure
  /** Assumed total bytes of all subscription records. */
  readonly subscriptionRecords: Figure
  /** Assumed total bytes of retained messages in a central store that holds small ones whole and only the metadata of large ones. */
  readonly hybridRetained: Figure
  /** Assumed time for a gossip message to reach all nodes with hashicorp/memberlist. */
  readonly memberlistPropagationMs: Figure
  readonly memberlistChangesPerSecond: Figure
}

export function sharedCosts(plan: ComparePlan, constants: Constants, simulations: Simulations): SharedCosts {
  const { workload, compare } = plan
  const { nodes, clients, subscriptionsPerClient, retainedPerClient, retainedLargeShare } = workload
  const { values } = constants
  const storm = coordinationLoad(workload, 'storm', constants)
  const { exactFilters, device } = nodeSubscriptions(workload)
  const filters = (exactFilters + device) * nodes
  const subscriptions = clients * subscriptionsPerClient
  const bytesPerFilter = constant(
    values['node.bytesPerSubscription'],
    'bytes per filter of an index that holds filters',
  )
  const retained = clients * retainedPerClient
  const rounds = Math.ceil(Math.log(nodes) / Math.log(1 + MEMBERLIST.fanOut))
  const sends = MEMBERLIST.retransmit * Math.ceil(Math.log10(nodes + 1))
  return {
    plan,
    constants,
    simulations,
    needed: {
      claims: storm.claimsPerSecond + storm.releasesPerSecond,
      changes: interestChanges(workload, storm),
    },
    neededAtHome: {
      claims: storm.connectsPerSecond,
      changes: interestChanges(workload, { movesPerSecond: storm.releasesPerSecond }),
    },
    filters,
    subscriptions,
    roundTrip: assumed(compare.roundTripMs, `a round trip takes ${compare.roundTripMs} ms (--round-trip-ms)`),
    hop: constant(values['stream.hopMsP50'], 'a hop between brokers'),
    connectsOfNodes: computed(
      'no coordination: limited only by the nodes’ CPU time per connect',
      [constant(values['node.cpuUsPerConnect'], 'CPU time of a connect')],
      microseconds => (nodes * 1e6) / microseconds,
    ),
    bytesPerFilter,
    plainIndex: computed(
      `each node stores all ${filters.toLocaleString('en-US')} filters in full`,
      [bytesPerFilter, assumed(filters, 'a remote filter takes as much index memory as a local one')],
      (bytes, count) => bytes * count,
    ),
    sessionRecords: assumed(clients * 200, 'a session’s record is 200 B: client id, node, time'),
    subscriptionRecords: assumed(
      subscriptions * 500,
      'a subscription’s record is 500 B: client id, filter, QoS, options',
    ),
    hybridRetained: assumed(
      retained * ((1 - retainedLargeShare) * workload.retainedSmallBytes + retainedLargeShare * 300),
      'small retained messages are stored whole, large ones as 300 B of metadata',
    ),
    memberlistPropagationMs: assumed(
      rounds * MEMBERLIST.intervalMs,
      `memberlist’s defaults: every ${MEMBERLIST.intervalMs} ms to ${MEMBERLIST.fanOut} nodes, so ${rounds} rounds for ${nodes} nodes`,
    ),
    memberlistChangesPerSecond: assumed(
      ((1000 / MEMBERLIST.intervalMs) *
        MEMBERLIST.fanOut *
        Math.floor(MEMBERLIST.packetBytes / MEMBERLIST.changeBytes)) /
        sends,
      `memberlist’s defaults: packets of ${MEMBERLIST.packetBytes} B to ${MEMBERLIST.fanOut} nodes every ` +
        `${MEMBERLIST.intervalMs} ms; each node sends a change of ${MEMBERLIST.changeBytes} B ${sends} times; the ` +
        'excess waits for the full state exchange every 30 s',
    ),
  }
}

/** LAN defaults of hashicorp/memberlist, and the size of one change including its filter. */
const MEMBERLIST = { intervalMs: 200, fanOut: 3, packetBytes: 1400, retransmit: 4, changeBytes: 60 } as const

/** Returns the simulated P99 of subscription propagation, or an assumed value if the run was interrupted. */
export function spreadP99(
  result: SpreadResult | undefined,
  { plan }: Pick<SharedCosts, 'plan'>,
  how: string,
): Figure {
  const { spreadNodes, spreadChangesPerSecond } = plan.compare
  if (result === undefined) return assumed(1000, `${how}: not simulated`)
  const what = `${how}: sim convergence with ${spreadNodes} nodes and ${spreadChangesPerSecond} changes per second`
  return simulated(result.p99Ms, what)
}

/** Returns the routing memory of a Grapevine node, from the sizes of the production structures. */
export function hashedIndexBytes({ plan, constants }: Pick<SharedCosts, 'plan' | 'constants'>): Figure {
  const { tableBytes, ownBloomBytes, patterns, patternsOfNodes } = expectedStructures(plan.workload)
  const { values } = constants
  return computed(
    'one Bloom filter per node, wildcards and groups in a tree; sim capacity builds them',
    [
      simulated(tableBytes + ownBloomBytes, 'sizes of production’s structures'),
      constant(values['node.bytesPerRemotePattern'], 'heap of a wildcard or group'),
      constant(
        values['node.bytesPerRemotePatternNode'],
        'heap per additional node with the same wildcard or group',
      ),
    ],
    (tables, first, further) => tables + patterns * first + (patternsOfNodes - patterns) * further,
  )
}

/** Returns the client count at which the first resource is exhausted, scaled linearly from the workload. */
export function clientsUntilFull(
  { plan }: Pick<SharedCosts, 'plan'>,
  needed: Demand,
  claims: Figure,
  changes: Figure,
  store: Figure & { readonly limit: number },
  node: Figure,
): Figure {
  // Divide a node's memory among its workers, because each has its own routing structures.
  const memory = (plan.limits.memoryPerNodeGb * 1e9) / plan.workload.workers
  return computed(
    'scaled from the workload: a storm’s claims and changes, the store size and the routing memory, each against ' +
      'its limit',
    [claims, changes, store, node],
    (claimsWall, changesWall, storeBytes, nodeBytes) => {
      const shares = [
        needed.claims / claimsWall,
        needed.changes / changesWall,
        storeBytes / store.limit,
        nodeBytes / memory,
      ]
      return plan.workload.clients / Math.max(...shares)
    },
  )
}
