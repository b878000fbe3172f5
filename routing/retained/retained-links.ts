import type { NodeId } from '../../core/ids.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import { FramePump } from '../wire/frame-pump.ts'
import { encodeRetainedFrame, type RetainedFrame } from '../wire/retained-frame-codec.ts'

/** Sends frames of the "retained" channel in order over one link, and drops them once that link is down. */
export class RetainedLink {
  readonly nodeId: NodeId
  readonly pump: FramePump
  isUp = true

  constructor(transport: PeerTransport, nodeId: NodeId) {
    this.nodeId = nodeId
    this.pump = new FramePump(transport, nodeId, 'retained')
  }

  send(frame: RetainedFrame): void {
    if (!this.isUp) return
    const bytes = encodeRetainedFrame(frame)
    this.pump.add([bytes], bytes.length)
  }
}

/** The current link to each peer. */
export class RetainedLinks {
  readonly #links = new Map<NodeId, RetainedLink>()

  constructor(transport: PeerTransport) {
    transport.addPeerListener({
      onPeerUp: ({ nodeId }) => this.#links.set(nodeId, new RetainedLink(transport, nodeId)),
      onPeerDown: ({ nodeId }) => {
        const link = this.#links.get(nodeId)
        if (link !== undefined) link.isUp = false
        this.#links.delete(nodeId)
      },
    })
    transport.onDrain((nodeId, channel) => {
      if (channel === 'retained') this.#links.get(nodeId)?.pump.pump()
    })
  }

  get(nodeId: NodeId): RetainedLink | undefined {
    return this.#links.get(nodeId)
  }
}
