/**
 * A client's transport connection: TCP, TLS or WebSocket, or an in-memory pair.
 *
 * Ordering: bytes arrive and leave in order. Loss: only when the stream ends. No callback runs after `onClose`.
 */
export interface ByteStream {
  /** The remote `address:port`, for logs, bans and per-address limits; `IN_PROCESS_REMOTE` for an in-memory stream. */
  readonly remote: string
  /** The connection's local TCP port. Undefined for an in-memory stream, and possibly after the close. */
  readonly localPort?: number | undefined
  /** When the first input arrived, by `Clock.now`, if it had to wait before this stream was created. */
  readonly firstInputAtMs?: number | undefined
  /** True if the client runs in the broker's process and is trusted. Such a stream copies what is written to it. */
  readonly isInProcess?: boolean
  /** Undefined if the client presented no certificate. */
  readonly certificate?: PeerCertificate | undefined
  /**
   * Do not modify the bytes until `pendingBytes` is 0. Returns false if the buffer is full, in which case `onDrain` will follow, or if the
   * stream is closing.
   */
  write(bytes: Uint8Array): boolean
  /** Bytes written but not yet handed to the OS or the in-memory peer. At 0, the caller may reuse the arrays passed to `write`. */
  readonly pendingBytes: number
  /** Input that the stream holds and has not passed to `onData`, such as an incomplete WebSocket message. */
  readonly bufferedInputBytes?: number
  /** `pause` stops the calls of `onData` until `resume`. */
  pause(): void
  resume(): void
  /** Flushes pending writes, then closes. */
  end(): void
  /** Closes immediately, and discards pending writes. */
  destroy(): void
  /**
   * Has the system probe the peer while the connection is idle, and close the stream if the peer has vanished. `idleSecondsMax` is the
   * operator's time until the first probe, or 0.
   */
  probeWhenIdle?(idleSecondsMax: number): void
  /**
   * Call periodically with the time since the last call. A stream that may pass through an HTTP proxy then keeps itself from being idle.
   */
  heartbeat?(elapsedMs: number): void
  /** Call once, before the first event. */
  listen(listener: ByteStreamListener): void
}

/** The certificate presented by the remote end of a TLS connection. */
export interface PeerCertificate {
  /** Why verification failed; undefined if the certificate is trusted. */
  readonly fault: string | undefined
  readonly commonName: string | undefined
  /** The first subject alternative name, without its type prefix. */
  readonly alternativeName: string | undefined
  /** SHA-256 in lower-case hexadecimal. */
  readonly fingerprint: string
  /** The whole certificate in DER. Encode it as PEM for Node's `X509Certificate`, which would prefer PEM text embedded in a field. */
  readonly raw: Uint8Array
}

export interface ByteStreamListener {
  /** The listener takes ownership of the chunk. */
  onData(chunk: Uint8Array): void
  /** Checked after `onData`: true if the listener keeps no reference to the chunk, so its memory can be freed. */
  readonly hasCopied?: boolean
  /** Called after a read that has left `bufferedInputBytes` above 0. */
  onInputBuffered?(): void
  onDrain(): void
  /** The peer has half-closed (TCP and TLS only). The listener must call `end`; if this method is absent, the stream ends itself. */
  onEnd?(): void
  /** Called once. `error` is a one-line reason if the close was not orderly. */
  onClose(error: string | undefined): void
}
