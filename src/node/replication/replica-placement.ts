/**
 * Chooses the host for a member's replica. Each member decides independently. With uniform machines and zones, each member hosts one
 * replica. A machine's workers usually use different machines, so that the load of its failover is shared.
 */
import { machineOf, workerNumberOf, type Member } from '../../../core/ports/membership.ts'

export type Placed = Pick<Member, 'nodeId' | 'machine' | 'zone'>

/** Picks the replica host from `candidates`, the members on other machines. Each `turn` usually selects a different machine. */
export function chooseReplicaHost(
  self: Placed,
  candidates: readonly Placed[],
  turn: number,
): Placed | undefined {
  const machine = machineOf(hostMachine(self, candidates, turn))
  const workers = candidates.filter(member => machineOf(member) === machine)
  return workers.find(worker => isCounterpart(worker, self)) ?? workers[workerNumberOf(self) % workers.length]
}

/** True if the replica should move at once: `next`, unlike `present`, is outside the zone of `self` or has the worker number of `self`. */
export function isBetterHost(self: Placed, next: Placed, present: Placed): boolean {
  if (isSameZone(self, present) && !isSameZone(self, next)) return true
  return isCounterpart(next, self) && !isCounterpart(present, self)
}

/**
 * Picks a machine from a ring sorted by zone. Two machines are in different zones if they are at least the largest zone's size apart in
 * both directions. Given the same ring and `turn`, no two machines pick the same host, unless one zone has more than half of the machines.
 */
function hostMachine(self: Placed, candidates: readonly Placed[], turn: number): Placed {
  const machines = new Map([self, ...candidates].map(member => [machineOf(member), member]))
  const ring = [...machines.values()].sort((one, other) => (placeOf(one) < placeOf(other) ? -1 : 1))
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

function isCounterpart(one: Placed, other: Placed): boolean {
  return workerNumberOf(one) === workerNumberOf(other)
}
