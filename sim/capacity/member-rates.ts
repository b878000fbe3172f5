/** The work of one member, which is a node or one of its workers. */
import { turnMsAt } from '../../core/coalescing-policy.ts'
import type { Workload } from './capacity-plan.ts'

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
  /** Writes to the replica that this member hosts, relative to its own writes. */
  readonly hostedShare: number
  /** Shares of the clients, by the engine that terminates their TLS. */
  readonly tls: { readonly native: number; readonly node: number }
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
  readonly subscribes: number
  /** Filters added to or removed from this member's interest. */
  readonly changes: number
  readonly retainedPublishes: number
  /** Retained publishes in the whole cluster. */
  readonly retainedUpdates: number
}

/** Returns the regular retained updates per second in the whole cluster. */
export function retainedUpdatesOf({ clients, retainedPerClient, retainedUpdatesPerHour }: Workload): number {
  return (clients * retainedPerClient * retainedUpdatesPerHour) / 3600
}

/** Returns the packets per second from connected clients. */
export function clientInputs({
  workload,
  publishes,
  retainedPublishes,
  deliveries,
  pings,
}: MemberRates): number {
  return publishes + retainedPublishes + pings + workload.acknowledgedShare * deliveries
}

/** Returns the minimum duration of an event loop turn, or 0 if the member is too quiet to coalesce its input. */
export function turnMsOf(rates: MemberRates): number {
  const { acknowledgedShare, persistentShare } = rates.workload
  // Capacity is decided near saturation. A member with CPU to spare coalesces less, and uses somewhat more than this predicts.
  return turnMsAt(clientInputs(rates), rates.deliveries * acknowledgedShare * persistentShare, true)
}
