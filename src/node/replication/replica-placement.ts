/**
 * Chooses the hosts for a member's replicas. Each member decides independently. With uniform machines and zones, all members host equally
 * many replicas. A machine's workers usually use different machines, so that the load of its failover is shared.
 */
import { machineOf, workerNumberOf, type Member } from '../../../core/ports/membership.ts'

export type Placed = Pick<
  Member,
  | 'nodeId'
  | 'machine'
  | 'zone'
  | 'isDedicated'
  | 'health'
  | 'isDiskDepleted'
  | 'isDiskStalled'
  | 'spareDiskBytes'
>

/** Picks the replica host from `candidates`, the members on other machines. Each `turn` usually selects a different machine. */
export function chooseReplicaHost(
  self: Placed,
  candidates: readonly Placed[],
  turn: number,
): Placed | undefined {
  return workerOn(hostMachine(self, candidates, turn), self, candidates)
}

/**
 * Picks the host of one of two replicas, given the host of the other. `candidates` are the members on all remaining machines. Applied to
 * each replica in turn, it arrives at the same two hosts from any start.
 */
export function chooseHostBeside(
  self: Placed,
  otherHost: Placed,
  candidates: readonly Placed[],
  turn: number,
): Placed | undefined {
  const all = [otherHost, ...candidates]
  const ring = ringOf(self, all)
  const first = hostMachine(self, all, turn)
  const second = hostMachine(first, ring, 0)
  const following = ring.map((_, step) => cyclic(ring, ring.indexOf(first) + step))
  // Among equally good zones, prefer the host of a sole replica, then its counterparts in the next two zones, then its neighbors.
  const [machine] = [first, second, hostMachine(second, ring, 0), ...following]
    .filter(member => member !== self && member !== otherHost)
    .sort((one, other) => zoneOverlap(one, self, otherHost) - zoneOverlap(other, self, otherHost))
  return machine && workerOn(machine, self, candidates)
}

/**
 * True if the replica should move at once: `next` is in a better zone than `present`, or only `next` may host it, or only `next` has the
 * worker number of `self`.
 */
export function isBetterHost(self: Placed, next: Placed, present: Placed, otherHost?: Placed): boolean {
  if (zoneOverlap(next, self, otherHost) < zoneOverlap(present, self, otherHost)) return true
  if (mayHost(next, self) !== mayHost(present, self)) return mayHost(next, self)
  return isCounterpart(next, self) && !isCounterpart(present, self)
}

/** Ranks a host's zone; lower is better. Sharing the node's zone is worst, since the replica may be the only one in sync. */
function zoneOverlap(host: Placed, self: Placed, otherHost: Placed | undefined): number {
  if (isSameZone(host, self)) return 2
  return otherHost !== undefined && isSameZone(host, otherHost) ? 1 : 0
}

function workerOn(machine: Placed, self: Placed, candidates: readonly Placed[]): Placed | undefined {
  const all = candidates.filter(member => machineOf(member) === machineOf(machine))
  // While a machine's other workers are down, a replica on its dedicated worker is better than none.
  const workers = all.some(worker => mayHost(worker, self))
    ? all.filter(worker => mayHost(worker, self))
    : all
  return workers.find(worker => isCounterpart(worker, self)) ?? workers[workerNumberOf(self) % workers.length]
}

/**
 * Picks a machine from a ring sorted by zone. Two machines are in different zones if they are at least the largest zone's size apart in
 * both directions. Given the same ring and `turn`, no two machines pick the same host, unless one zone has more than half of the machines.
 */
function hostMachine(self: Placed, candidates: readonly Placed[], turn: number): Placed {
  const ring = ringOf(self, candidates)
  const zones = Map.groupBy(ring, member => member.zone ?? member)
  const at = ring.indexOf(self)
  if (zones.size === 1) return cyclic(ring, at + 1 + (turn % Math.max(1, ring.length - 1)))
  const largest = Math.max(...Array.from(zones.values(), ({ length }) => length))
  const stepCount = Math.max(1, ring.length - 2 * largest + 1)
  const next = cyclic(ring, at + largest + (turn % stepCount))
  if (isSameZone(self, next)) {
    // Most machines are in this zone, so some machines in other zones must host several replicas.
    const elsewhere = ring.filter(member => !isSameZone(self, member))
    return cyclic(elsewhere, at + turn)
  }
  // Once `turn` has used every step length, higher values rotate among the machines of the chosen zone.
  const zone = zones.get(next.zone ?? next) ?? [next]
  return cyclic(zone, zone.indexOf(next) + Math.floor(turn / stepCount))
}

/** Returns one member of each machine, sorted by zone. */
function ringOf(self: Placed, candidates: readonly Placed[]): readonly Placed[] {
  const machines = new Map([self, ...candidates].map(member => [machineOf(member), member]))
  return [...machines.values()].sort((one, other) => (placeOf(one) < placeOf(other) ? -1 : 1))
}

function cyclic(members: readonly Placed[], index: number): Placed {
  return members[index % members.length] as Placed
}

function placeOf(member: Placed): string {
  return `${member.zone ?? ''} ${machineOf(member)}`
}

/** A machine without a zone shares a zone with no other. */
function isSameZone(one: Placed, other: Placed): boolean {
  return one.zone !== undefined && one.zone === other.zone
}

/** A dedicated index worker hosts only the replicas of other such workers, which have few writes. */
function mayHost(host: Placed, self: Placed): boolean {
  return host.isDedicated !== true || self.isDedicated === true
}

function isCounterpart(one: Placed, other: Placed): boolean {
  return workerNumberOf(one) === workerNumberOf(other)
}
