import { limits } from '../../../core/limits.ts'
import type { Addon, Engine, HandshakeResult } from './addon.ts'

/** Bounds the delay that a connection storm adds to one event loop turn. */
const HANDSHAKES_PER_TURN_MAX = 16

interface Established {
  onReady(): void
}

/** Passes the engine's events to their connections, and keeps the process running while there are any. */
export class Dispatcher {
  static #shared: Dispatcher | undefined

  readonly engine: Engine
  readonly #handshakes = new Map<number, (result: HandshakeResult) => void>()
  readonly #established = new Map<number, Established>()

  /** All listeners share one engine and its threads. */
  static of(addon: Addon): Dispatcher {
    return (Dispatcher.#shared ??= new Dispatcher(addon))
  }

  private constructor(addon: Addon) {
    this.engine = new addon.Engine(limits.tlsHandshakeTimeoutMs, () => this.#poll())
  }

  /** If the handshake succeeds, `onResult` must call `add` or `close`. */
  awaitHandshake(fd: number, onResult: (result: HandshakeResult) => void): void {
    this.#handshakes.set(fd, onResult)
    this.#updateReference()
  }

  add(fd: number, connection: Established): void {
    this.#established.set(fd, connection)
  }

  close(fd: number): void {
    this.#established.delete(fd)
    this.engine.close(fd)
    this.#updateReference()
  }

  #poll(): void {
    for (const fd of this.engine.poll()) {
      if (fd === -1) this.#finishHandshakes()
      else this.#established.get(fd)?.onReady()
    }
  }

  #finishHandshakes(): void {
    for (let count = 0; count < HANDSHAKES_PER_TURN_MAX; count++) {
      const result = this.engine.nextHandshake()
      if (result === null) break
      const onResult = this.#handshakes.get(result.fd)
      this.#handshakes.delete(result.fd)
      onResult?.(result)
    }
    this.#updateReference()
  }

  #updateReference(): void {
    this.engine.setReferenced(this.#handshakes.size + this.#established.size > 0)
  }
}
