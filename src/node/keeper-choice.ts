/**
 * Who should keep the copy of a member's store. Each member works it out by itself, and where machines are alike each has one copy to keep:
 * who stands in needs memory for all it keeps of a machine.
 */
import { machineOf, type Member } from '../core/ports/membership.ts'

export type Placed = Pick<Member, 'nodeId' | 'machine' | 'zone'>

/** `candidates`: members on other machines. */
export function keeperOf(self: Placed, candidates: readonly Placed[]): Placed | undefined {
  const machine = nextMachine(self, candidates)
  const workers = candidates.filter(member => machineOf(member) === machine)
  return workers.find(worker => isCounterpart(worker, self)) ?? workers[workerNumber(self) % workers.length]
}

/** Whether the copy is so much better off at `next` that it moves there at once. */
export function isBetterKeeper(self: Placed, next: Placed, present: Placed): boolean {
  if (isInOneZone(self, present) && !isInOneZone(self, next)) return true
  return isCounterpart(next, self) && !isCounterpart(present, self)
}

/** Machines stand in a ring, zone after zone. As many steps on as the largest zone has machines, one is in another zone. */
function nextMachine(self: Placed, candidates: readonly Placed[]): string {
  const machines = new Map([self, ...candidates].map(member => [machineOf(member), member]))
  const ring = [...machines.values()].sort((one, other) => (placeOf(one) < placeOf(other) ? -1 : 1))
  const zones = Map.groupBy(ring, member => member.zone ?? member)
  const steps = zones.size === 1 ? 1 : Math.max(...Array.from(zones.values(), ({ length }) => length))
  const at = ring.indexOf(self)
  const next = ring[(at + steps) % ring.length] as Placed
  if (zones.size === 1 || !isInOneZone(self, next)) return machineOf(next)
  // Most machines are in this zone: the others keep several copies each.
  const elsewhere = ring.filter(member => !isInOneZone(self, member))
  return machineOf(elsewhere[at % elsewhere.length] as Placed)
}

function placeOf(member: Placed): string {
  return `${member.zone ?? ''} ${machineOf(member)}`
}

/** A machine that names no zone shares none. */
function isInOneZone(one: Placed, other: Placed): boolean {
  return one.zone !== undefined && one.zone === other.zone
}

function isCounterpart(one: Placed, other: Placed): boolean {
  return workerNumber(one) === workerNumber(other)
}

/** The first worker has the name of its node, the others end in their number. */
function workerNumber(member: Placed): number {
  return Number(/\d+$/.exec(member.nodeId.slice(machineOf(member).length))?.[0] ?? 0)
}
