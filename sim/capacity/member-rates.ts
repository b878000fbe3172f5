/** The work of one member, which is a node or one of its workers. */
import { DEVICE_SILENCE_MS, turnMsAt } from '../../core/coalescing-policy.ts'
import type { Workload } from './capacity-plan.ts'

/** Without coalescing, events within this time are assumed to share a turn. The calibration's clients send at this interval. */
const UNCOALESCED_TURN_MS = 1

/** Counts of events are per second. The member receives as many forwards, migrations and changes per peer as it sends. */
export interface MemberRates {
  /** Supplies the sizes, shares and settings that the fields below do not. */
  readonly workload: Workload
  /** Members on other machines. */
  readonly remotePeers: number
  /** Other workers of this machine. */
  readonly siblings: number
  /** A machine has one first worker and, if it has several, one that relays while the cluster uses relays. */
  readonly role: 'first' | 'relay' | 'other'
  /** Workers that share one retained index. */
  readonly workersPerIndex: number
  /** Replicas of this member's store. */
  readonly replicas: number
  /** Writes to the replicas that this member hosts, relative to its own writes. */
  readonly hostedShare: number
  /** Shares of the clients, by the engine that terminates their TLS. */
  readonly tls: { readonly native: number; readonly node: number }
  /** Connected clients. */
  readonly clients: number
  readonly publishes: number
  readonly deliveries: number
  readonly remoteForwards: number
  readonly siblingForwards: number
  readonly pings: number
  /** Includes `moves` and `wills`. */
  readonly connects: number
  /** Connects of clients that were last connected to another member. */
  readonly moves: number
  /** Connects with a will. */
  readonly wills: number
  readonly publishedWills: number
  /** SUBSCRIBE packets that change one subscription. */
  readonly subscribes: number
  /** SUBSCRIBE packets that repeat all of a client's filters. */
  readonly resubscribes: number
  /** Retained messages that are sent in response. `deliveries` includes them. */
  readonly retainedReads: number
  /** Filters added to or removed from this member's interest. */
  readonly changes: number
  /** Includes retained wills. */
  readonly retainedPublishes: number
  /** Retained publishes in the whole cluster. */
  readonly retainedUpdates: number
  /** The share of retained publishes that are wills. */
  readonly retainedWillShare: number
  /** The share that are wills or the statuses of returning clients. Both have a few bytes, whatever the size of other retained messages. */
  readonly retainedStatusShare: number
  /**
   * Set if a dedicated index worker makes the members unequal: the rates with an even share of clients, which its peers have on average.
   */
  readonly even?: MemberRates
}

/** Returns the regular retained updates per second in the whole cluster. */
export function retainedUpdatesOf({ clients, retainedPerClient, retainedUpdatesPerHour }: Workload): number {
  return (clients * retainedPerClient * retainedUpdatesPerHour) / 3600
}

/** Returns the packets per second from connected clients that get a response, other than ordinary messages. */
export function clientRequests(rates: MemberRates): number {
  return rates.pings + rates.resubscribes + rates.retainedPublishes * (1 - rates.retainedWillShare)
}

/** Returns the packets per second from connected clients. */
export function clientInputs(rates: MemberRates): number {
  return rates.publishes + clientRequests(rates) + rates.workload.acknowledgedShare * rates.deliveries
}

/** Returns the minimum duration of an event loop turn, or 0 if the member does not coalesce its input. */
export function coalescingMsOf(rates: MemberRates): number {
  const { acknowledgedShare, persistentShare } = rates.workload
  const delayedWrites =
    persistentShare * (rates.deliveries * acknowledgedShare + 2 * rates.connects + rates.publishedWills)
  const inputs = clientInputs(rates)
  const deviceInputs = inputs && inputs * Math.exp((-inputs / rates.clients) * (DEVICE_SILENCE_MS / 1000))
  // A member that fits its core with `CPU_MARGIN` to spare is not near saturation.
  return turnMsAt({ inputs, deviceInputs, delayedWrites }, false)
}

/** Returns the time within which events share an event loop turn. */
export function turnMsOf(rates: MemberRates): number {
  return Math.max(UNCOALESCED_TURN_MS, coalescingMsOf(rates))
}
