import assert from 'node:assert/strict'
import {
  capabilities,
  isSupportedRelease,
  ownFeatures,
  PeerCapabilities,
  PROTOCOL_LEVEL,
  supports,
  type Capability,
} from '../../core/capabilities.ts'

/** The `features` in the hello of release 0.7.0. */
const RELEASED = 0x40000
/** The table is empty after each release, so the tests add a row of their own. */
const EXAMPLE = 'example' as Capability

describe('capabilities', () => {
  before(() => Reflect.set(capabilities, EXAMPLE, { protocolLevel: PROTOCOL_LEVEL }))
  after(() => Reflect.deleteProperty(capabilities, EXAMPLE))

  it('of a peer follow from its latest hello, and are not used while its link is down', () => {
    const peers = new PeerCapabilities()
    const isSupported = () => peers.supports('a', EXAMPLE)
    peers.onPeerUp({ nodeId: 'a' }, RELEASED)
    assert.equal(isSupported(), false)
    peers.onPeerUp({ nodeId: 'a' }, ownFeatures)
    assert.equal(isSupported(), true)
    peers.onPeerDown({ nodeId: 'a' })
    assert.equal(isSupported(), false)
  })

  it('of a member follow from the protocol level in its record', () => {
    const members = [{}, { protocolLevel: 4 }, { protocolLevel: 5 }]
    assert.deepEqual(
      members.map(member => supports(member, EXAMPLE)),
      [false, false, true],
    )
  })
})

describe('isSupportedRelease', () => {
  it('accepts release 0.7.0 and later', () => {
    const members = [{}, { protocolLevel: 3 }, { protocolLevel: 4 }, { protocolLevel: 5 }]
    assert.deepEqual(members.map(isSupportedRelease), [false, false, true, true])
  })
})
