import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { Member } from '../../../core/ports/membership.ts'
import { watchSilentOwners } from '../../../src/node/replication/silent-owners.ts'

describe('A replica host', () => {
  const owner = { nodeId: 'a', state: 'ready', replica: { at: 'b' } } as const

  async function suspects(
    members: Pick<Member, 'nodeId' | 'state' | 'replica'>[],
    silentMs: number,
    isLinked = true,
    isRunning = false,
  ): Promise<boolean> {
    const clock = new VirtualClock()
    const held = [{ nodeId: 'a', name: 'replica', disk: 'disk', heardMs: clock.now() }]
    let isSuspected = false
    watchSilentOwners(
      {
        nodeId: 'b',
        clock,
        held: () => held,
        members: () => members,
        isLinked: () => isLinked,
        isOwnerRunning: () => Promise.resolve(isRunning),
      },
      () => {
        isSuspected = true
      },
    )
    await clock.advance(silentMs)
    return isSuspected
  }

  it('suspects a node that misses a heartbeat, before its lease expires', async () => {
    assert.equal(await suspects([owner], 1100), false)
    assert.equal(await suspects([owner], 2000), true)
  })

  it('suspects a node whose link is down, without waiting for a missed heartbeat', async () => {
    assert.equal(await suspects([owner], 600, false), true)
  })

  it('does not suspect a stalled node whose port still accepts connections, even if its link is down', async () => {
    for (const isLinked of [true, false]) assert.equal(await suspects([owner], 5000, isLinked, true), false)
  })

  it('suspects a linked node only once its own overload has ended', async () => {
    const clock = new VirtualClock()
    const now = clock.now.bind(clock)
    const held = [{ nodeId: 'a', name: 'replica', disk: 'disk', heardMs: now() }]
    let suspicions = 0
    watchSilentOwners(
      {
        nodeId: 'b',
        clock,
        held: () => held,
        members: () => [owner],
        isLinked: () => true,
        isOwnerRunning: () => Promise.resolve(false),
      },
      () => suspicions++,
    )
    clock.now = () => now() + 1000 // the event loop has stalled
    await clock.advance(20_000)
    assert.equal(suspicions, 0)
    await clock.advance(15_000)
    assert.ok(suspicions > 0)
  })

  it('does not suspect a node that has stopped, is starting, or replicates elsewhere', async () => {
    assert.equal(await suspects([], 5000), false)
    assert.equal(await suspects([{ ...owner, state: 'joining' }], 5000), false)
    assert.equal(await suspects([{ ...owner, replica: { at: 'c' } }], 5000), false)
  })
})
