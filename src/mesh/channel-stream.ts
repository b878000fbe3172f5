import { errorMessage } from '../../core/errors.ts'
import type { ChannelCarrier } from './channel-carrier.ts'
import { FrameReader } from './frame-reader.ts'
import { FrameWriter } from './frame-writer.ts'

export interface ChannelStreamListener {
  /** Called for each received frame. Its bytes must not be modified. */
  onFrame(frame: Uint8Array): void
  /** Called after the writer refused a frame, once its queue is below half of the limit again. */
  onDrain(): void
  /** Called once, however the stream ended. No frame follows. */
  onClose(reason: string): void
}

/** A listener that ignores everything, used until the real one is attached. */
export const nullListener: ChannelStreamListener = {
  onFrame: () => undefined,
  onDrain: () => undefined,
  onClose: () => undefined,
}

/** Sends and receives frames on one channel. Closing is always abrupt: unsent frames are lost. */
export class ChannelStream {
  readonly writer: FrameWriter
  /** Includes the bytes of a frame that is still incomplete. */
  receivedBytes = 0
  readonly #carrier: ChannelCarrier
  readonly #reader: FrameReader
  #listener: ChannelStreamListener
  #closed: string | undefined

  constructor(carrier: ChannelCarrier, listener = nullListener) {
    this.#carrier = carrier
    this.#listener = listener
    this.#reader = new FrameReader(frame => this.#listener.onFrame(frame))
    this.writer = new FrameWriter(
      bytes => this.#send(bytes),
      () => this.#listener.onDrain(),
    )
    carrier.listen({
      onData: chunk => this.#read(chunk),
      onDrain: () => this.writer.resume(),
      onClose: error => this.close(error ?? 'the peer closed the stream'),
    })
  }

  /** Replaces the listener. If the stream is already closed, the new listener is notified. */
  setListener(listener: ChannelStreamListener): void {
    this.#listener = listener
    const reason = this.#closed
    if (reason !== undefined) queueMicrotask(() => listener.onClose(reason))
  }

  /** Queues the frame and flushes the queue. */
  sendNow(frame: Uint8Array): void {
    this.writer.push(frame)
    this.writer.flush()
  }

  close(reason: string): void {
    if (this.#closed !== undefined) return
    this.#closed = reason
    this.#reader.stop()
    this.#carrier.destroy()
    this.#listener.onClose(reason)
  }

  #read(chunk: Uint8Array): void {
    if (this.#closed !== undefined) return
    this.receivedBytes += chunk.length
    const fault = this.#reader.read(chunk)
    if (fault !== undefined) this.close(fault)
  }

  #send(bytes: Uint8Array): boolean {
    if (this.#closed !== undefined) return false
    try {
      return this.#carrier.write(bytes)
    } catch (error) {
      this.close(errorMessage(error))
      return false
    }
  }
}
