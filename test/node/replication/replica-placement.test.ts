import assert from 'node:assert/strict'
import { machineOf, workerNumberOf } from '../../../core/ports/membership.ts'
import {
  chooseHostBeside,
  chooseReplicaHost,
  type Placed,
} from '../../../src/node/replication/replica-placement.ts'
import { workerId } from '../../../core/ids.ts'

function machine(name: string, workers: number, zone?: string): Placed[] {
  return Array.from({ length: workers }, (_, i) => ({
    nodeId: workerId(name, i),
    machine: name,
    ...(zone !== undefined && { zone }),
  }))
}

/** Creates one machine per letter, in the zone named by that letter. */
const inZones = (zones: string, workers = 1): Placed[] =>
  zones.split('').flatMap((zone, i) => machine(`node-${i}`, workers, zone))

function hostsOf(members: readonly Placed[]): (Placed | undefined)[] {
  return members.map(self =>
    chooseReplicaHost(
      self,
      members.filter(other => machineOf(other) !== machineOf(self)),
      workerNumberOf(self),
    ),
  )
}

function mostKept(members: readonly Placed[]): number {
  return Math.max(...Array.from(Map.groupBy(hostsOf(members), host => host).values(), kept => kept.length))
}

describe('The hosts chosen for two replicas', () => {
  /** Lets each replica choose in turn, starting with one of them on `initial`. */
  function pairOf(self: Placed, members: readonly Placed[], initial: Placed): Placed[] {
    const beside = (other: Placed): Placed => {
      const candidates = members.filter(member => ![self, other].map(machineOf).includes(machineOf(member)))
      return chooseHostBeside(self, other, candidates, workerNumberOf(self)) as Placed
    }
    const settled = beside(beside(initial))
    return [settled, beside(settled)].sort((one, other) => one.nodeId.localeCompare(other.nodeId))
  }

  for (const [zones, zoneCount, most] of [
    ['xxx', 1, 2],
    ['xxxxx', 1, 2],
    ['uvwxyz', 3, 2],
    ['xxyyzz', 3, 2],
    ['xxxyyy', 2, 2],
    ['xxyyz', 3, 4],
    ['xxy', 2, 2],
  ] as const)
    it(`span three machines and ${zoneCount} zone(s), and host at most ${most} replicas each, with machines in zones ${zones}`, () => {
      const members = inZones(zones, 3)
      const hosts = members.flatMap(self => {
        const others = members.filter(member => machineOf(member) !== machineOf(self))
        const [pair = [], ...fromOtherStarts] = others.map(initial => pairOf(self, members, initial))
        for (const other of fromOtherStarts) assert.deepEqual(other, pair)
        assert.equal(new Set([self, ...pair].map(machineOf)).size, 3)
        assert.equal(new Set([self, ...pair].map(({ zone }) => zone)).size, zoneCount)
        return pair
      })
      assert.equal(Math.max(...members.map(member => hosts.filter(host => host === member).length)), most)
    })
})

describe('The host chosen for a replica', () => {
  it('is the worker with the same number on another machine, so that each hosts one replica', () => {
    const members = ['a', 'b', 'c'].flatMap(name => machine(name, 2))
    assert.deepEqual(
      hostsOf(members).map(host => host?.nodeId),
      ['b', 'c.w1', 'c', 'a.w1', 'a', 'b.w1'],
    )
  })

  for (const zones of ['xxxxx', 'vwxyz', 'xxxxyyyy', 'xxxyyyzzz', 'xxxxxxxyyyyyyyzzzzzz'])
    it(`is on a different machine for each of four workers, with machines in zones ${zones}`, () => {
      const members = inZones(zones, 4)
      const hosts = hostsOf(members).map(host => host && machineOf(host))
      for (let first = 0; first < members.length; first += 4)
        assert.equal(new Set(hosts.slice(first, first + 4)).size, 4)
      assert.equal(mostKept(members), 1)
    })

  it('does not depend on the suffix that a worker took after a failover', () => {
    const members = ['a', 'b', 'c'].flatMap(name => machine(name, 3))
    const renamed = members.map(member => ({ ...member, nodeId: `${member.nodeId}.2` }))
    assert.deepEqual(
      hostsOf(renamed).map(host => host?.nodeId),
      hostsOf(members).map(host => `${host?.nodeId}.2`),
    )
  })

  it('hosts at most 3 replicas if a machine with 12 workers replicates to one with 4', () => {
    assert.equal(mostKept([...machine('a', 12), ...machine('b', 4)]), 3)
  })

  for (const [zones, most] of [
    ['xxyyzz', 1],
    ['xyzxyzx', 1],
    ['xxyy', 1],
    ['xxxxyz', 2],
    ['xyy', 2],
  ] as const) {
    it(`is in another zone and hosts at most ${most} replica(s), with machines in zones ${zones}`, () => {
      const members = inZones(zones, 2)
      for (const [i, host] of hostsOf(members).entries())
        assert.ok(host !== undefined && host.zone !== members[i]?.zone)
      assert.equal(mostKept(members), most)
    })
  }

  it('is in the same zone if there is no other zone', () => {
    assert.deepEqual(
      hostsOf(inZones('xxx')).map(host => host?.nodeId),
      ['node-1', 'node-2', 'node-0'],
    )
  })

  it('is undefined if there is only one machine', () => {
    assert.deepEqual(hostsOf(machine('a', 2)), [undefined, undefined])
  })
})
