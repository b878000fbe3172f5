import type { PeerAddress, PeerChannel } from '../../core/ports/peer-transport.ts'
import type { ChannelStream } from './channel-stream.ts'
import { encodeReady, decodeHello, isReady, peerChannels, type Hello } from './hello-codec.ts'

export interface PeerLinkListener {
  onUp(link: PeerLink): void
  onFrame(link: PeerLink, channel: PeerChannel, frame: Uint8Array): void
  onDrain(link: PeerLink, channel: PeerChannel): void
  /** Called once. `wasUp` is true if `onUp` was called before. */
  onDown(link: PeerLink, reason: string, wasUp: boolean): void
}

export interface PeerLinkOptions {
  readonly id: string
  readonly peer: PeerAddress
  readonly createdAtMs: number
  /** True if this end opened the streams. */
  readonly isOpener: boolean
  /** This node's hello for this link, encoded. */
  readonly hello: Uint8Array
  /** Returns why the peer's hello is refused, or undefined to accept it. */
  verify(hello: Hello): string | undefined
  readonly listener: PeerLinkListener
  /** Called on the opening end once the other streams are open, to open and add that of `optionalChannel`. */
  readonly openOptional?: () => void
}

/** A heartbeat is an empty frame; no channel's own frames are ever empty. */
const HEARTBEAT = new Uint8Array(0)
/** Heartbeats use a channel that normally has little traffic. */
const HEARTBEAT_CHANNEL = 'session'
/** A link is closed after this many heartbeat intervals of silence, independently of the peer's lease. */
const SILENT_BEATS_MAX = 5
/** A peer that resumes after `STALL_BEATS` of silence counts as slow for `SLOW_BEATS`. */
const STALL_BEATS = 2
const SLOW_BEATS = 60
/** Replaces `SILENT_BEATS_MAX` for a slow peer. It closes the link within `limits.retainedUnconfirmedMs`. */
const SLOW_SILENT_BEATS_MAX = 9

/**
 * One link to a peer: a bidirectional stream per channel, all opened by the same end. The opener sends a hello on every
 * stream, and the other end replies once it has one for each of `peerChannels`. After the last reply the opener sends ready on
 * every stream and goes up; the other end goes up on the first ready.
 *
 * Each end is therefore up before the other's first data frame can arrive. If one stream closes, all are closed.
 */
export class PeerLink {
  readonly id: string
  readonly peer: PeerAddress
  features = 0
  /** Input arrived after this monotonic time. Only `beat` advances it, because input that is read after a pause may be old. */
  heardAtMs: number
  /** Set by the caller that has scheduled `flush`, which clears it. */
  isFlushDue = false
  #state: 'handshaking' | 'up' | 'closed' = 'handshaking'
  readonly #options: PeerLinkOptions
  readonly #streams = new Map<PeerChannel, ChannelStream>()
  /** The bytes that all streams had received at the last `beat`. */
  #receivedBytes = 0
  #beatAtMs: number
  #silentBeats = 0
  #slowBeatsLeft = 0
  /** True if `flush` was called since the last `beat`. That indicates traffic, so no heartbeat is needed. */
  #hasSent = false
  #forward: ChannelStream | undefined // cached from the map to avoid a lookup per frame
  /** True if a stream other than `#forward` needs a flush. */
  #hasOtherOutput = false
  #helloCount = 0
  #streamsNeeded = peerChannels.length

  constructor(options: PeerLinkOptions) {
    this.#options = options
    this.id = options.id
    this.peer = options.peer
    this.heardAtMs = this.#beatAtMs = options.createdAtMs
  }

  get isUp(): boolean {
    return this.#state === 'up'
  }

  /** Adds a channel's stream. On the non-opening end, its hello must already have been verified. */
  add(channel: PeerChannel, stream: ChannelStream): void {
    if (this.#state === 'closed' || this.#streams.has(channel)) {
      stream.close('the link is closed or already has this channel')
      return
    }
    this.#streams.set(channel, stream)
    if (channel === 'forward') this.#forward = stream
    const { isOpener, hello } = this.#options
    let awaitsHandshake = true
    stream.setListener({
      onFrame: frame => {
        if (!awaitsHandshake) return this.#onFrame(channel, frame)
        if (isOpener) this.#onHello(frame)
        else this.#onReady(frame)
        awaitsHandshake = false
      },
      onDrain: () => this.#options.listener.onDrain(this, channel),
      onClose: reason => this.close(reason),
    })
    if (isOpener) stream.sendNow(hello)
    else if (this.#streams.size === peerChannels.length) this.#broadcast(hello)
    else if (this.#streams.size > peerChannels.length) stream.sendNow(hello)
  }

  /** Queues a copy of the frame. Returns false if the link is not up or lacks the channel, or the channel's queue is full. */
  send(channel: PeerChannel, frame: Uint8Array, highWaterBytes?: number): boolean {
    if (this.#state !== 'up') return false
    const stream = this.#streamForOutput(channel)
    return stream !== undefined && stream.writer.push(frame, highWaterBytes)
  }

  /**
   * Like `send`, but consecutive payloads with the same `head` may share a frame, and the copy may be deferred: neither array may change
   * before the next `flush`. See `FrameWriter.pushPiece`.
   */
  sendPiece(channel: PeerChannel, head: Uint8Array, source: Uint8Array, start: number, end: number): boolean {
    if (this.#state !== 'up') return false
    const stream = this.#streamForOutput(channel)
    return stream !== undefined && stream.writer.pushPiece(head, source, start, end)
  }

  #streamForOutput(channel: PeerChannel): ChannelStream | undefined {
    if (channel === 'forward') return this.#forward
    this.#hasOtherOutput = true
    return this.#streams.get(channel)
  }

  flush(): void {
    this.isFlushDue = false
    if (this.#state !== 'up') return
    this.#hasSent = true
    if (!this.#hasOtherOutput) return this.#forward?.writer.flush()
    this.#hasOtherOutput = false
    for (const stream of this.#streams.values()) stream.writer.flush()
  }

  /**
   * Call at a fixed interval. Sends a heartbeat if needed, and closes the link after too many calls without any
   * input. It counts calls, not time, so that a process resuming from a pause first reads what arrived meanwhile.
   */
  beat(nowMs: number): void {
    if (this.#state !== 'up') return
    this.#countSilence()
    if (this.#silentBeats === 0) this.heardAtMs = this.#beatAtMs
    this.#beatAtMs = nowMs
    if (this.#silentBeats >= (this.#slowBeatsLeft > 0 ? SLOW_SILENT_BEATS_MAX : SILENT_BEATS_MAX)) {
      this.close('heartbeat timeout')
      return
    }
    const stream = this.#streams.get(HEARTBEAT_CHANNEL)
    if (!this.#hasSent && stream !== undefined) stream.sendNow(HEARTBEAT)
    this.#hasSent = false
  }

  close(reason: string): void {
    if (this.#state === 'closed') return
    const wasUp = this.#state === 'up'
    this.#state = 'closed'
    for (const stream of this.#streams.values()) stream.close(reason)
    this.#options.listener.onDown(this, reason, wasUp)
  }

  #countSilence(): void {
    let receivedBytes = 0
    for (const stream of this.#streams.values()) receivedBytes += stream.receivedBytes
    if (receivedBytes === this.#receivedBytes) {
      this.#silentBeats++
      return
    }
    this.#slowBeatsLeft = this.#silentBeats >= STALL_BEATS ? SLOW_BEATS : Math.max(0, this.#slowBeatsLeft - 1)
    this.#receivedBytes = receivedBytes
    this.#silentBeats = 0
  }

  #onFrame(channel: PeerChannel, frame: Uint8Array): void {
    if (frame.length === 0) return // a heartbeat
    if (this.#state === 'up') this.#options.listener.onFrame(this, channel, frame)
    else this.close('the peer sent a frame before the link was up')
  }

  #onHello(frame: Uint8Array): void {
    const hello = decodeHello(frame)
    const fault = hello === undefined ? 'the peer’s first frame is not a hello' : this.#options.verify(hello)
    this.features = hello?.features ?? 0
    if (fault !== undefined) return this.close(fault)
    if (++this.#helloCount < this.#streamsNeeded) return
    if (this.#streams.size === peerChannels.length && this.#options.openOptional !== undefined) {
      this.#streamsNeeded++
      this.#options.openOptional()
    } else {
      this.#broadcast(encodeReady())
      this.#goUp()
    }
  }

  #onReady(frame: Uint8Array): void {
    if (!isReady(frame)) this.close('the peer sent a frame before its ready frame')
    else if (this.#state === 'handshaking') this.#goUp()
  }

  #goUp(): void {
    this.#state = 'up'
    this.#options.listener.onUp(this)
  }

  #broadcast(frame: Uint8Array): void {
    for (const stream of this.#streams.values()) stream.sendNow(frame)
  }
}
