import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { Member } from '../../../core/ports/membership.ts'
import { NodeEventReporter } from '../../../src/node/events/node-event-reporter.ts'

function member(nodeId: string, more: Partial<Member> = {}): Member {
  const nowhere = { peerId: '', addresses: [], version: '', mqttAddress: '', adminUrl: '', startedAtMs: 0 }
  return { nodeId, incarnation: 1, state: 'ready', ...nowhere, ...more }
}

describe('NodeEventReporter (all members pick the same one, the reporter, to send node.left)', () => {
  const [a, b, c] = [member('a'), member('b'), member('c')]
  let clock: VirtualClock
  let reporters: Map<string, NodeEventReporter>
  let unlinked: Set<string>
  let suspended: Set<string>
  /** The reported events, each as `<reporter>: <event> <node>`. */
  let events: string[]

  /** Passes a member list to the `NodeEventReporter` of every listed member, except promoted replicas and unlinked nodes. */
  const show = (...members: Member[]): void => {
    for (const { nodeId, promotedReplica } of members)
      if (promotedReplica === undefined && !unlinked.has(nodeId))
        reporters.get(nodeId)?.membersChanged(members)
  }

  const start = (...members: Member[]): string[] => {
    for (const { nodeId } of members) {
      const reporter = new NodeEventReporter({
        nodeId,
        clock,
        renewIntervalMs: 600,
        events: { nodeChanged: (event, node) => void events.push(`${nodeId}: ${event} ${node}`) },
        isLinked: other => !unlinked.has(other),
        isActive: () => !suspended.has(nodeId),
      })
      reporters.set(nodeId, reporter)
      reporter.membersChanged(members)
      reporter.joined()
    }
    return events.splice(0)
  }

  beforeEach(() => {
    clock = new VirtualClock()
    reporters = new Map()
    unlinked = new Set()
    suspended = new Set()
    events = []
  })

  it('reports a failed node once, although its promoted replica joins and leaves under the same id', () => {
    start(a, b, c)
    show(a, b)
    show(a, b, member('c', { incarnation: 2, promotedReplica: 'a', state: 'draining' }))
    show(a, b)
    assert.deepEqual(events, ['a: node.left c'])
  })

  it('does not choose a promoted replica, which has no webhooks, as the reporter', () => {
    start(a, b, c)
    const promoted = member('a', { incarnation: 2, promotedReplica: 'b', state: 'draining' })
    show(promoted, b, c)
    show(promoted, b)
    assert.deepEqual(events, ['b: node.left a', 'b: node.left c'])
  })

  it('reports the current reporter as having left when it restarts before its lease has expired', () => {
    start(a, b)
    show(member('a', { incarnation: 2, state: 'joining' }), b)
    assert.deepEqual(events, ['b: node.left a'])
  })

  it('reports a suspended node as joined again only if its lease expired during the suspension', () => {
    start(a, b)
    reporters.get('b')?.resumed(false)
    assert.deepEqual(events, [])
    reporters.get('b')?.resumed(true)
    assert.deepEqual(events, ['b: node.joined b'])
  })

  it('reports both nodes when the current reporter is killed together with another node', () => {
    start(a, b, c)
    unlinked.add('a')
    show(a, b)
    show(b)
    assert.deepEqual(events, ['b: node.left c', 'b: node.left a'])
  })

  it('reports both nodes when two machines vanish together without closing their links', async () => {
    start(a, b, c)
    reporters.delete('a')
    show(a, b)
    await clock.advance(1000)
    show(b)
    assert.deepEqual(events, ['b: node.left c', 'b: node.left a'])
  })

  it('does not repeat a report when its reporter fails later', async () => {
    start(a, b, c)
    show(a, b)
    await clock.advance(2400)
    show(b)
    assert.deepEqual(events, ['a: node.left c', 'b: node.left a'])
  })

  it('prefers a reporter that is not draining', () => {
    start(a, b, c)
    show(member('a', { state: 'draining' }), b)
    assert.deepEqual(events, ['b: node.left c'])
  })

  it('defers reports while suspended, and omits nodes that have returned since', () => {
    start(a, b, c)
    suspended.add('a')
    reporters.get('a')?.membersChanged([a])
    reporters.get('a')?.membersChanged([a, b])
    suspended.delete('a')
    reporters.get('a')?.resumed(false)
    assert.deepEqual(events, ['a: node.left c'])
  })

  it('reports a machine with several workers once, from another machine, and ignores a surplus worker that registers as its own machine', () => {
    const [first, second] = [member('a', { machine: 'a' }), member('a.w1', { machine: 'a' })]
    const retiring = member('a.w2', { machine: 'a.w2' })
    assert.deepEqual(start(first, second, retiring, b), ['a: node.joined a', 'b: node.joined b'])
    show(first, second, b)
    show(second, b)
    show(b)
    assert.deepEqual(events, ['b: node.left a'])
  })

  it('lets a node report its own shutdown only if it is the last node', () => {
    start(a, b)
    reporters.get('b')?.leaving()
    show(a)
    reporters.get('a')?.leaving()
    assert.deepEqual(events, ['a: node.left b', 'a: node.left a'])
  })
})
