import assert from 'node:assert/strict'
import { EmbeddedCoordinationStore } from '../../coordination/embedded/embedded-coordination-store.ts'
import { addPendingRestores, readPendingRestores } from '../../coordination/members/pending-restores.ts'
import { decodeHandoffRequest, encodeHandoffRequest } from '../../coordination/records/handoff-record.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { limits } from '../../core/limits.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'

describe('Coordination in a cluster of the largest supported size', () => {
  it('names a worker of every machine in a handoff request', () => {
    const reaches = Array.from({ length: 20 * 16 }, (_, i) => `n${Math.floor(i / 16)}.w${i % 16}`)
    const request = { clientId: 'c', token: { epoch: 1, revision: 1 }, cleanStart: false, reaches }
    const named = decodeHandoffRequest(encodeHandoffRequest(request))?.reaches ?? []
    assert.equal(new Set(named.map(nodeId => nodeId.split('.')[0])).size, 20)
  })

  it('begins the restore of more nodes than fit in one transaction', async () => {
    const clock = new VirtualClock()
    const store = await EmbeddedCoordinationStore.open({
      store: new MemoryStore({ clock }),
      clock,
      random: new SeededRandom(1),
    })
    const cluster = { store, keys: coordinationKeys('test') }
    const nodes = Array.from({ length: limits.membersMax }, (_, i) => ({ nodeId: `n${i}`, takenAtMs: 1 }))
    const [pending] = await Promise.all([
      addPendingRestores(cluster, nodes).then(() => readPendingRestores(cluster)),
      clock.advance(100),
    ])
    assert.equal(pending.length, nodes.length)
  })
})
