import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { Member, MemberState } from '../../../core/ports/membership.ts'
import { ClusterEventLog } from '../../../src/node/events/cluster-event-log.ts'
import { silentLogger } from '../../support/silent-logger.ts'

function member(nodeId: string, incarnation: number, state: MemberState): Member {
  const nowhere = { peerId: '', addresses: [], version: '', mqttAddress: '', adminUrl: '', startedAtMs: 0 }
  return { nodeId, incarnation, state, ...nowhere }
}

describe('ClusterEventLog', () => {
  it('records joins, departures, state changes and new incarnations', () => {
    const log = new ClusterEventLog(new VirtualClock(), silentLogger)
    log.membersChanged([member('a', 1, 'joining'), member('b', 2, 'ready')])
    log.membersChanged([member('a', 1, 'ready'), member('b', 2, 'ready')])
    log.membersChanged([member('a', 3, 'ready')])
    log.membersChanged([member('a', 3, 'ready')])
    assert.deepEqual(
      log.events.map(({ event, nodeId, detail }) => `${event} ${nodeId}: ${detail}`),
      [
        'member-joined a: incarnation 1, joining',
        'member-joined b: incarnation 2, ready',
        'member-state a: joining → ready',
        'member-left a: incarnation 1',
        'member-left b: incarnation 2',
        'member-joined a: incarnation 3, ready',
      ],
    )
  })

  it('reports the join of a promoted replica as a failover', () => {
    const log = new ClusterEventLog(new VirtualClock(), silentLogger)
    log.membersChanged([{ ...member('a', 4, 'draining'), promotedReplica: 'b' }])
    assert.equal(log.events[0]?.detail, 'incarnation 4, draining, failover: replica promoted on b')
  })

  it('warns once when the cluster exceeds the supported size, not counting promoted replicas', () => {
    const warnings: string[] = []
    const log = new ClusterEventLog(new VirtualClock(), {
      ...silentLogger,
      warn: message => void warnings.push(message),
    })
    const full = Array.from({ length: limits.membersMax }, (_, i) => member(`n${i}`, i + 1, 'ready'))
    log.membersChanged([...full, { ...member('a', 1000, 'draining'), promotedReplica: 'n0' }])
    assert.equal(warnings.length, 0)
    log.membersChanged([...full, member('b', 1001, 'joining')])
    log.membersChanged([...full, member('b', 1001, 'ready')])
    assert.equal(warnings.length, 1)
    assert.match(warnings.join(), /321 members, but at most 320/)
  })
})
