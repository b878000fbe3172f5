import assert from 'node:assert/strict'
import { machineOf, workerNumberOf } from '../../../core/ports/membership.ts'
import { chooseReplicaHost, type Placed } from '../../../src/node/replication/replica-placement.ts'
import { workerId } from '../../../src/config/worker-plan.ts'

function machine(name: string, workers: number, zone?: string): Placed[] {
  return Array.from({ length: workers }, (_, i) => ({
    ...{ nodeId: workerId(name, i), machine: name },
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
