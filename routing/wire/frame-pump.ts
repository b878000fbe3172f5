import type { NodeId } from '../../core/ids.ts'
import type { PeerChannel, PeerTransport } from '../../core/ports/peer-transport.ts'

/** Approximate memory overhead of one queued frame iterator. */
const SOURCE_BYTES = 256

interface Source {
  readonly frames: Iterator<Uint8Array | undefined>
  readonly heldBytes: number
}

/**
 * Sends frames to one peer on one channel. It pulls them from iterators only as fast as the transport accepts them, so
 * that a large transfer is never buffered in full.
 */
export class FramePump {
  /** Approximate memory held by unfinished sources. */
  heldBytes = 0
  readonly #transport: PeerTransport
  readonly #nodeId: NodeId
  readonly #channel: PeerChannel
  #sources: Source[] = []
  /** A frame that the transport refused; it is retried first. */
  #refused: Uint8Array | undefined

  constructor(transport: PeerTransport, nodeId: NodeId, channel: PeerChannel) {
    this.#transport = transport
    this.#nodeId = nodeId
    this.#channel = channel
  }

  /**
   * Queues a source after all others. A source yields undefined if no frame is ready, and must call `pump` when one is.
   * `heldBytes` is the memory that the source holds until it finishes.
   */
  add(frames: Iterable<Uint8Array | undefined>, heldBytes = 0): void {
    const source = { frames: frames[Symbol.iterator](), heldBytes: heldBytes + SOURCE_BYTES }
    this.#sources.push(source)
    this.heldBytes += source.heldBytes
    this.pump()
  }

  /** Sends frames until none is ready or the transport refuses one. Call again when the transport has drained. */
  pump(): void {
    for (;;) {
      const frame = this.#refused ?? this.#next()
      if (frame === undefined) return
      this.#refused = this.#transport.send(this.#nodeId, this.#channel, frame) ? undefined : frame
      if (this.#refused !== undefined) return
    }
  }

  /** Discards everything unsent. */
  clear(): void {
    this.#sources = []
    this.heldBytes = 0
    this.#refused = undefined
  }

  #next(): Uint8Array | undefined {
    for (let source = this.#sources[0]; source !== undefined; source = this.#sources[0]) {
      const step = source.frames.next()
      if (step.done !== true) return step.value
      this.#sources.shift()
      this.heldBytes -= source.heldBytes
    }
    return undefined
  }
}
