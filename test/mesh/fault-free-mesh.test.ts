import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { peerTransportContract } from '../contract/peer-transport-contract.ts'

describe('FaultFreeMesh', () => {
  peerTransportContract(() => {
    const clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    return Promise.resolve({
      subject: { transport: nodeId => Promise.resolve(network.transport(nodeId)) },
      advance: ms => clock.advance(ms),
      close: () => Promise.resolve(),
    })
  })
})
