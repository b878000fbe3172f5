import assert from 'node:assert/strict'
import { SEGMENT_WORDS } from '../../core/interest-hash.ts'
import { createInterestStats } from '../../gossip/interest-stats.ts'
import { RepairSender } from '../../gossip/repair-sender.ts'
import { decodeInterestFrame } from '../../gossip/wire/interest-frame-codec.ts'
import type { Segment } from '../../gossip/wire/segment-codec.ts'

describe('RepairSender', () => {
  it('shares 16 frames per event loop turn among all peers, and a full link delays only its own repair', () => {
    const segments = Array.from({ length: 256 }, (_, index) => ({
      index,
      words: new Uint32Array(SEGMENT_WORDS).fill(0xffff_0000 + index),
    }))
    const summary = {
      incarnation: 1,
      sequence: 0,
      generation: 1,
      bits: 23,
      exactCount: 0,
      exactChecksum: 0,
      patternCount: 0,
      patternChecksum: 0,
    }
    const received = new Map<string, Segment[]>(['a', 'b', 'slow'].map(nodeId => [nodeId, []]))
    const deferred: (() => void)[] = []
    let frames = 0
    let isFull = true
    let drain = (): void => {}
    const sender = new RepairSender(
      {
        onDrain: listener => (drain = () => listener('slow', 'interest')),
        send: (nodeId, _channel, bytes) => {
          const frame = decodeInterestFrame(bytes)
          if (frame?.type === 'segments') {
            if (nodeId === 'slow' && isFull) return false
            received.get(nodeId)?.push(...frame.segments)
          }
          assert.ok(++frames <= 16)
          return true
        },
      },
      { defer: task => deferred.push(task) },
      createInterestStats(),
    )
    const runTurns = (): void => {
      while (deferred.length > 0) {
        frames = 0
        for (const task of deferred.splice(0)) task()
      }
    }
    for (const nodeId of received.keys()) sender.send(nodeId, { summary, segments, patterns: undefined })
    runTurns()
    assert.deepEqual([...received.values()], [segments, segments, []])
    isFull = false
    drain()
    runTurns()
    assert.deepEqual(received.get('slow'), segments)
  })
})
