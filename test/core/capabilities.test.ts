import assert from 'node:assert/strict'
import { ownFeatures, PeerCapabilities, supports } from '../../core/capabilities.ts'

/** The `features` in the hello of release 0.3.0. */
const RELEASED = 0x73ff

describe('capabilities', () => {
  it('are announced with the bits of release 0.3.0, and no others', () => {
    assert.equal(ownFeatures & 0xffff, RELEASED)
  })

  it('of a peer are unknown until its link is up, and are remembered but not used while it is down', () => {
    const peers = new PeerCapabilities()
    const view = () =>
      (['pipeline', 'rowRepair'] as const).map(name => [
        peers.lastKnown('a', name),
        peers.supports('a', name),
        peers.outdated(name),
      ])
    assert.deepEqual(view(), [
      ['unknown', false, []],
      ['unknown', false, []],
    ])
    peers.onPeerUp({ nodeId: 'a' }, RELEASED)
    assert.deepEqual(view(), [
      ['yes', true, []],
      ['no', false, ['a']],
    ])
    peers.onPeerDown({ nodeId: 'a' })
    assert.deepEqual(view(), [
      ['yes', false, []],
      ['no', false, []],
    ])
    peers.onPeerUp({ nodeId: 'a' }, ownFeatures)
    assert.deepEqual(view(), [
      ['yes', true, []],
      ['yes', true, []],
    ])
  })

  it('of a member follow from the versions in its record', () => {
    const all = ['repeatedFailover', 'twoReplicas', 'subscriptionLists', 'dynsecRules'] as const
    const of = (member: Parameters<typeof supports>[0]) => all.filter(name => supports(member, name))
    assert.deepEqual(of({}), [])
    assert.deepEqual(of({ failoverVersion: 2 }), ['repeatedFailover'])
    assert.deepEqual(of({ failoverVersion: 3, journalVersion: 2 }), all.slice(0, 3))
    assert.deepEqual(of({ failoverVersion: 3, journalVersion: 2, protocolLevel: 2 }), all)
  })
})
