import { errorMessage } from '../../../core/errors.ts'
import type { ByteStream, ByteStreamListener, PeerCertificate } from '../../../core/ports/byte-stream.ts'
import { closeDeadline } from '../close-deadline.ts'
import { currentCertificate, type Presented } from '../peer-certificate.ts'
import type { ReadBuffers } from '../read-buffers.ts'
import { keepAliveProbes } from '../tcp-keep-alive.ts'
import { UnsentBytes } from '../write-slices.ts'
import type { Dispatcher } from './dispatcher.ts'

/** The same as that of Node's sockets. */
const HIGH_WATER_BYTES = 64 * 1024
const CLOSED = -1

/** The state that the streams of one listener share. */
export interface StreamOwner {
  readonly dispatcher: Dispatcher
  readonly buffers: ReadBuffers
  readonly localPort: number | undefined
  onStreamClosed(): void
}

/** An established connection of the native TLS engine. The listener is never called from inside a `ByteStream` method. */
export class NativeStream implements ByteStream {
  readonly remote: string
  /** Encrypted bytes that the engine has not sent yet. */
  #engineBytes = 0
  /** Output that waits until the engine has sent everything; see write-slices.ts. Never empty. */
  #unsent: UnsentBytes | undefined
  readonly #owner: StreamOwner
  readonly #presented: Presented | undefined
  #fd: number
  #listener: ByteStreamListener | undefined
  #isPaused = false
  /** A paused stream reads up to one chunk, so that it notices the close of a peer that has sent nothing more. */
  #held: Uint8Array | undefined
  #hasInputEnded = false
  #isDrainDue = false
  /** Set by `end`. From then on writes are refused and only `onClose` is reported. */
  #deadline: NodeJS.Timeout | undefined

  constructor(owner: StreamOwner, fd: number, remote: string, presented: Presented | undefined) {
    this.#owner = owner
    this.#fd = fd
    this.remote = remote
    this.#presented = presented
  }

  get localPort(): number | undefined {
    return this.#owner.localPort
  }

  get certificate(): PeerCertificate | undefined {
    return this.#presented && currentCertificate(this.#presented)
  }

  get pendingBytes(): number {
    return this.#engineBytes + (this.#unsent?.byteCount ?? 0)
  }

  listen(listener: ByteStreamListener): void {
    this.#listener = listener
  }

  write(bytes: Uint8Array): boolean {
    if (this.#fd === CLOSED || this.#deadline !== undefined) return false
    const isAboveMark = this.pendingBytes + bytes.length >= HIGH_WATER_BYTES
    if (isAboveMark || this.#unsent !== undefined) {
      ;(this.#unsent ??= new UnsentBytes()).push(bytes)
      if (!this.#sendSlices()) return false
    } else if (!this.#send(bytes)) return false
    if (this.pendingBytes > 0 && isAboveMark) this.#isDrainDue = true
    else if (this.pendingBytes === 0 && this.#isDrainDue) process.nextTick(wake, this) // this write flushed the backlog
    return !this.#isDrainDue
  }

  probeWhenIdle(idleSecondsMax: number): void {
    if (this.#fd === CLOSED) return
    const { idleSeconds, intervalSeconds, count } = keepAliveProbes(idleSecondsMax)
    try {
      this.#owner.dispatcher.engine.setKeepAlive(this.#fd, idleSeconds, intervalSeconds, count)
    } catch (error) {
      this.#close(errorMessage(error))
    }
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    if (this.#held !== undefined) process.nextTick(wake, this)
  }

  /** Half-closes and keeps reading until the peer closes or the close deadline passes; see `SocketStream.end`. */
  end(): void {
    if (this.#fd === CLOSED || this.#deadline !== undefined) return
    this.#deadline = closeDeadline(this)
    if (this.#unsent === undefined) this.#send('end')
    process.nextTick(wake, this)
  }

  destroy(): void {
    this.#close(undefined)
  }

  /** Makes whatever progress is possible. A needless call is harmless. */
  onReady(): void {
    if (this.#held !== undefined) this.#deliverHeld(this.#held)
    else if (!this.#hasInputEnded) this.#read()
    // Only a stream that had to wait pays for a further call. The engine itself flushes in `read`.
    const mayHaveOutput = this.pendingBytes > 0 || this.#held !== undefined || this.#hasInputEnded
    if (mayHaveOutput && this.#send('flush')) this.#sendSlices()
    if (this.#fd === CLOSED || this.pendingBytes > 0) return
    if (this.#deadline !== undefined) {
      if (this.#hasInputEnded) this.destroy()
    } else if (this.#isDrainDue) {
      this.#isDrainDue = false
      this.#listener?.onDrain()
    }
  }

  get #isFlowing(): boolean {
    return !this.#isPaused || this.#deadline !== undefined
  }

  #read(): void {
    if (this.#fd === CLOSED) return
    let input
    try {
      input = this.#owner.dispatcher.engine.read(this.#fd)
    } catch (error) {
      input = errorMessage(error)
    }
    if (input === null) return
    if (input === '') this.#endInput()
    else if (typeof input === 'string') this.#close(input)
    else if (this.#isFlowing) this.#deliver(input)
    else if (this.#setReading(false)) this.#held = input
  }

  #deliverHeld(chunk: Uint8Array): void {
    if (!this.#isFlowing || !this.#setReading(true)) return
    this.#held = undefined
    this.#deliver(chunk)
  }

  #deliver(chunk: Uint8Array): void {
    if (this.#deadline === undefined) this.#listener?.onData(chunk)
    this.#owner.buffers.read(chunk, this.#listener?.hasCopied === true)
  }

  #endInput(): void {
    this.#hasInputEnded = true
    if (!this.#setReading(false) || this.#deadline !== undefined) return
    if (this.#listener?.onEnd === undefined) this.end()
    else this.#listener.onEnd()
  }

  /** Returns false if it failed, which closes the stream. */
  #setReading(isReading: boolean): boolean {
    try {
      this.#owner.dispatcher.engine.setReading(this.#fd, isReading)
      return true
    } catch (error) {
      this.#close(errorMessage(error))
      return false
    }
  }

  /** Passes unsent output to the engine for as long as the kernel takes it. Returns false if the connection is broken. */
  #sendSlices(): boolean {
    while (this.#unsent !== undefined && this.#engineBytes === 0) {
      const slice = this.#unsent.take(HIGH_WATER_BYTES)
      if (this.#unsent.byteCount === 0) this.#unsent = undefined
      if (!slice.every(chunk => this.#send(chunk))) return false
      if (this.#unsent === undefined && this.#deadline !== undefined) return this.#send('end')
    }
    return true
  }

  /** Returns false if the connection is broken. Input that has already arrived is still delivered before the close. */
  #send(what: Uint8Array | 'flush' | 'end'): boolean {
    if (this.#fd === CLOSED) return false
    const { engine } = this.#owner.dispatcher
    try {
      const pendingBytes = typeof what === 'string' ? engine[what](this.#fd) : engine.write(this.#fd, what)
      this.#engineBytes = Math.max(pendingBytes, 0)
      if (pendingBytes >= 0) return true
      this.#unsent = undefined
      if (this.#hasInputEnded) this.#close(what === 'end' ? undefined : 'EPIPE')
      else if (this.#isDrainDue) process.nextTick(wake, this) // the listener may be paused until the drain
    } catch (error) {
      this.#close(errorMessage(error))
    }
    return false
  }

  #close(error: string | undefined): void {
    if (this.#fd === CLOSED) return
    this.#owner.dispatcher.close(this.#fd)
    this.#owner.onStreamClosed()
    this.#fd = CLOSED
    this.#held = undefined
    this.#engineBytes = 0
    this.#unsent = undefined
    clearTimeout(this.#deadline)
    setImmediate(() => this.#listener?.onClose(error))
  }
}

function wake(stream: NativeStream): void {
  stream.onReady()
}
