import assert from 'node:assert/strict'
import { DeltaBacklog } from '../../gossip/deltas/delta-backlog.ts'
import { encodeStreamedDelta } from '../../gossip/wire/interest-frame-codec.ts'

describe('DeltaBacklog', () => {
  it('keeps no reference to the pooled buffer in which a delta was encoded', () => {
    const sent: Uint8Array[] = []
    const transport = { send: (_to: string, _channel: string, frame: Uint8Array) => sent.push(frame) > 0 }
    const backlog = new DeltaBacklog(transport as never, { deltasStreamed: 0 } as never)
    const pool = Buffer.alloc(65_536, 7)
    backlog.add([pool.subarray(0, 3)], 1)
    pool.fill(0)
    backlog.resend({ hasConfirmed: true, deliveredSequence: 0, remote: { peer: { nodeId: 'b' } } } as never)
    assert.deepEqual(sent, [encodeStreamedDelta(Uint8Array.of(7, 7, 7))])
  })
})
