import { peerTransportContract } from '../contract/peer-transport-contract.ts'
import { describeBothModes } from '../listeners/support/socket-modes.ts'
import { MeshHarness } from './mesh-harness.ts'

describeBothModes('Libp2pPeerTransport', () => {
  peerTransportContract(() => Promise.resolve(new MeshHarness()))
})
