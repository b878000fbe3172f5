/**
 * Tells peers which client published the messages that follow on a link, with PUBLISHER frames (WIRE.md).
 *
 * The client id is state of the link, not part of a PUBLISH frame. Outbox records and verbatim packets therefore keep their format.
 */
import type { ClientId, NodeId } from '../../core/ids.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import { decodePublisher, encodeText, frameKind } from '../wire/forward-frames.ts'

export class PublisherNames {
  readonly #transport: Pick<PeerTransport, 'send'>
  /** The client id last sent on each link. */
  readonly #sent = new Map<NodeId, ClientId>()
  readonly #received = new Map<NodeId, ClientId>()
  #isEnabled = false
  /** True once sending was ever enabled. Until then no link has a client id to clear, so `announce` does nothing. */
  #wasEnabled = false

  constructor(transport: PeerTransport) {
    this.#transport = transport
    transport.addPeerListener({
      onPeerUp: ({ nodeId }) => {
        this.#received.delete(nodeId)
        this.#sent.set(nodeId, '')
      },
      onPeerDown: ({ nodeId }) => {
        this.#received.delete(nodeId)
        this.#sent.delete(nodeId)
      },
    })
  }

  /** Turns the sending of client ids on or off. They are sent only while a connector or receipts need them. */
  setEnabled(isEnabled: boolean): void {
    this.#isEnabled = isEnabled
    this.#wasEnabled ||= isEnabled
  }

  /** Sends PUBLISHER if needed; call before each publication. If it returns false, do not send the publication. */
  announce(nodeId: NodeId, publisher: ClientId): boolean {
    if (!this.#wasEnabled) return true
    const current = this.#sent.get(nodeId)
    const wanted = this.#isEnabled ? publisher : ''
    if (current === undefined || current === wanted) return true
    if (!this.#transport.send(nodeId, 'forward', encodeText(frameKind.publisher, wanted))) return false
    this.#sent.set(nodeId, wanted)
    return true
  }

  /** Handles a PUBLISHER frame. Returns false if it is malformed. */
  take(nodeId: NodeId, frame: Uint8Array): boolean {
    const publisher = decodePublisher(frame)
    if (publisher !== undefined) this.#received.set(nodeId, publisher)
    return publisher !== undefined
  }

  /** Returns the publisher of the publications now arriving from that node; empty if it is unknown. */
  of(nodeId: NodeId): ClientId {
    return this.#received.size === 0 ? '' : (this.#received.get(nodeId) ?? '')
  }
}
