import assert from 'node:assert/strict'
import type { Clock } from '../../../core/ports/clock.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { OwnCoverage } from '../../../core/ports/retained.ts'
import { BatchWatermarks } from '../../../routing/retained/batch-watermarks.ts'

const [a, a1, b, b1] = ['a', 'a.w1', 'b', 'b.w1'].map(
  (nodeId, index) => ({ nodeId, machine: nodeId[0], incarnation: index + 1, state: 'ready' }) as Member,
) as [Member, Member, Member, Member]

describe('the coverage after the loss of a stream of batches', () => {
  let nowMs: number
  let limitMs: number
  let watermarks: BatchWatermarks

  const isComplete = (): boolean => limitMs === Infinity

  function link(...members: Member[]): void {
    nowMs = 1000
    const coverage = {
      limitTo: (untilMs: number) => void (limitMs = untilMs),
      interruptAt: (_atMs: number) => {},
    } as OwnCoverage
    watermarks = new BatchWatermarks(coverage, { now: () => nowMs, wallNow: () => nowMs } as Clock, 15_000)
    watermarks.setMembers(members, members)
  }

  function openStream(...members: Member[]): void {
    link(...members)
    watermarks.received(a.nodeId, nowMs, false, false)
  }

  function loseStream(): void {
    watermarks.linkDown(a, 0)
    nowMs += 2000
  }

  function makeReader(worker: Member): void {
    watermarks.setMembers([b], [b, { ...worker, retainedRole: 'reader' }])
  }

  it('waits for the workers of other machines, but not for those of the sender’s', () => {
    openStream(a, a1, b, b1)
    loseStream()
    watermarks.compared(b, nowMs)
    assert(!isComplete())
    watermarks.compared(b1, nowMs)
    assert(isComplete())
  })

  it('waits for the workers of the sender’s machine if there is no other', () => {
    openStream(a, a1)
    loseStream()
    watermarks.update()
    assert(!isComplete())
    watermarks.compared(a1, nowMs)
    assert(isComplete())
  })

  it('does not wait for the sender’s machine after the loss of a link without a stream', () => {
    link(a, a1, b)
    loseStream()
    assert(!isComplete())
    watermarks.compared(b, nowMs)
    assert(isComplete())
  })

  it('waits for the only other worker after the loss of a link without a stream', () => {
    link(a, a1)
    loseStream()
    assert(!isComplete())
    watermarks.compared(a1, nowMs)
    assert(isComplete())
  })

  for (const [what, hasStream] of Object.entries({ stream: true, link: false })) {
    it(`does not wait for the first worker of a reader whose ${what} is lost`, () => {
      link()
      watermarks.setMembers([a, b], [a, { ...a1, retainedRole: 'reader' }, b])
      if (hasStream) watermarks.received(a1.nodeId, nowMs, false, false)
      watermarks.linkDown(a1, 0)
      assert(!isComplete())
      watermarks.compared(b, nowMs + 2000)
      assert(isComplete())
    })
  }

  it('does not wait for a worker that has become a reader since the last batch', () => {
    openStream(a, b, b1)
    makeReader(b1)
    loseStream()
    watermarks.compared(b, nowMs)
    assert(isComplete())
  })

  it('waits for a new comparison with the first worker if a worker becomes a reader later', () => {
    openStream(a, b, b1)
    loseStream()
    watermarks.compared(b, nowMs)
    nowMs += 1000
    makeReader(b1)
    watermarks.compared(b, nowMs - 1)
    assert(!isComplete())
    watermarks.compared(b, nowMs)
    assert(isComplete())
  })

  it('does not take a reader with a new store for the worker that it replaces', () => {
    openStream(a, b, b1)
    loseStream()
    makeReader({ ...b1, incarnation: 9 })
    watermarks.compared(b, nowMs)
    assert(!isComplete())
  })
})
