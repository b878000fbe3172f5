import assert from 'node:assert/strict'
import { EmbeddedCoordinationStore } from '../../coordination/embedded/embedded-coordination-store.ts'
import { observeRevisions } from '../../coordination/store/observed-store.ts'
import { decodeOwnership } from '../../coordination/records/session-record.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import type { FencingToken } from '../../core/ids.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { Claimant, keys, Rig } from './support/claims-rig.ts'

describe('synchronous session claims in an in-process coordination store', () => {
  const clean = { clientId: 'x', cleanStart: true, expiryIntervalSeconds: 0, will: undefined }
  let rig: Rig
  let store: EmbeddedCoordinationStore
  let a: Claimant
  let b: Claimant

  beforeEach(async () => {
    rig = new Rig()
    const { clock } = rig
    store = await EmbeddedCoordinationStore.open({
      store: new MemoryStore({ clock }),
      clock,
      random: new SeededRandom(1),
    })
    a = await member('a', 100)
    b = await member('b', 101)
  })

  const member = async (nodeId: string, incarnation: number): Promise<Claimant> => {
    const claimant = new Claimant(rig, nodeId, { store: observeRevisions(store, () => undefined) })
    const value = new Uint8Array()
    const key = keys.member(nodeId, incarnation)
    await rig.settled(store.transact({ compare: [], success: [{ type: 'put', key, value }], failure: [] }))
    await rig.enter(claimant, nodeId, incarnation)
    return claimant
  }
  const ownerOf = async (clientId: string): Promise<string | undefined> => {
    const { entry } = await rig.settled(store.get(keys.session(clientId)))
    return entry && decodeOwnership(entry)?.node
  }
  const atOnce = (claimant: Claimant): FencingToken =>
    claimant.claims.claimAtOnce(clean) ?? assert.fail('not at once')

  it('return a token synchronously and write a normal ownership record', async () => {
    const token = atOnce(a)
    assert.equal(await ownerOf('x'), 'a')
    a.claims.release('x', token)
    assert.equal(await ownerOf('x'), undefined)
    assert.ok(atOnce(b).revision > token.revision)
    assert.equal(await ownerOf('x'), 'b')
  })

  it('never take a session that another node owns', async () => {
    atOnce(a)
    assert.equal(b.claims.claimAtOnce(clean), undefined)
    const answer = await rig.settled(b.claims.claim(clean))
    assert.equal(answer.status, 'refused')
    assert.ok(b.asks > 0)
    assert.equal(await ownerOf('x'), 'a')
  })

  it('are not used for persistent sessions', () => {
    assert.equal(a.claims.claimAtOnce({ ...clean, expiryIntervalSeconds: 60 }), undefined)
  })

  it('fail on a node that is no longer a member', async () => {
    const key = keys.member('a', 100)
    await rig.settled(store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] }))
    assert.equal(a.claims.claimAtOnce(clean), undefined)
    assert.equal(await ownerOf('x'), undefined)
  })

  it('are not used while earlier writes are uncommitted', async () => {
    const value = new Uint8Array([1])
    const written = store.transact({ compare: [], success: [{ type: 'put', key: '/a', value }], failure: [] })
    assert.equal(a.claims.claimAtOnce(clean), undefined)
    await rig.settled(written)
    atOnce(a)
  })
})
