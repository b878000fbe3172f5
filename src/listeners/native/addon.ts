/** Loads the optional native TLS addon, and declares its interface (native/src/lib.rs). */
import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { errorMessage } from '../../../core/errors.ts'

const INTERFACE_VERSION = 3

export const ADDON_PATH = fileURLToPath(
  new URL(`../../../native/grapevine-tls.${process.platform}-${process.arch}.node`, import.meta.url),
)

export interface Addon {
  readonly INTERFACE_VERSION: number
  /** Throws if the addon cannot use the key or the CAs. */
  readonly Context: new (options: ContextOptions) => Context
  /** `onReady` is called whenever `poll` has something to return. An engine must never be garbage-collected. */
  readonly Engine: new (handshakeTimeoutMs: number, onReady: () => void) => Engine
}

interface ContextOptions {
  /** The server's certificate and its issuers, in DER. */
  readonly chain: readonly Buffer[]
  /** PKCS #8 in DER. */
  readonly key: Buffer
  /** PEM. If undefined, no client certificate is requested. */
  readonly clientCa: string | undefined
  /** One PEM block each. */
  readonly crls: readonly string[]
  readonly requiresCertificate: boolean
  /** A client that offers only other protocols is refused. If undefined, the client's offer is ignored. */
  readonly alpnProtocol: string | undefined
}

export interface Context {
  /** Enables session tickets. Takes the 48 bytes of `tls.Server.getTicketKeys`. */
  setTicketKeys(keys: Uint8Array): void
}

/** A method that takes the `fd` of an established connection throws only for a fault of that connection, which must then be closed. */
export interface Engine {
  /** A referenced engine keeps the process running. */
  setReferenced(isReferenced: boolean): void
  /** The number of adopted connections that wait for a handshake thread. */
  queuedHandshakes(): number
  /**
   * Queues a handshake on a duplicate of `fd`, starting with the `input` already read. Returns the duplicate, or null if no descriptor
   * below `fdLimit` is free.
   */
  adopt(context: Context, fd: number, fdLimit: number, input: Uint8Array): number | null
  /** Disconnects a client whose handshake has no result yet. The result still follows. */
  abortHandshake(fd: number): void
  /** Returns the connections that can read or flush, and -1 if `nextHandshake` has a result. */
  poll(): number[]
  /** `poll` reports an established connection only after its first `read`. */
  nextHandshake(): HandshakeResult | null
  /** Returns plaintext, or null if there is none yet. At the end of the input it returns the error, or '' for an orderly end. */
  read(fd: number): Buffer | string | null
  /** Sets whether `poll` reports input. */
  setReading(fd: number, isReading: boolean): void
  /** Enables TCP keep-alive. */
  setKeepAlive(fd: number, idleSeconds: number, intervalSeconds: number, count: number): void
  /** `write`, `flush` and `end` return the number of bytes that the kernel has not taken yet, or -1 if the connection is broken. */
  write(fd: number, bytes: Uint8Array): number
  flush(fd: number): number
  /** Half-closes after the pending output. */
  end(fd: number): number
  close(fd: number): void
}

export interface HandshakeResult {
  readonly fd: number
  /** All input, if the addon cannot serve the client. It has sent nothing, and the caller now owns `fd`. */
  readonly unsupportedInput?: Buffer
  /** Set if the handshake failed; `fd` is then closed. */
  readonly error?: string
  /** The certificates that the client sent, in DER, its own first. */
  readonly chain: readonly Buffer[]
  /** OpenSSL's `X509_V_ERR` code for `chain`, or 0. */
  readonly verifyError: number
  /** OpenSSL's description of `verifyError`. */
  readonly verifyReason?: string
}

let loaded: Addon | string | undefined

/** Returns the addon, or the reason why it is unavailable. */
export function loadAddon(): Addon | string {
  return (loaded ??= openAddon(ADDON_PATH))
}

export function openAddon(path: string): Addon | string {
  if (!existsSync(path)) return `${path} does not exist`
  const { openssl } = process.versions
  if (!openssl.startsWith('3.'))
    return `the addon needs a Node.js with OpenSSL 3, and this one has ${openssl}`
  const module = { exports: {} as Addon }
  try {
    process.dlopen(module, path)
  } catch (error) {
    return `${path} cannot be loaded (${errorMessage(error)})`
  }
  return module.exports.INTERFACE_VERSION === INTERFACE_VERSION
    ? module.exports
    : `${path} was built for another version of Grapevine`
}
