/**
 * Lets plain TCP connections wait for admission without a `net.Socket`, while the node is overloaded.
 *
 * In a reconnect storm most attempts time out unserved. Creating, reading and closing a socket for each would take more CPU time than
 * serving the others. A parked connection causes no events, and is read only when it starts and at two fixed times.
 */
import { readSync } from 'node:fs'
import type { Server, Socket } from 'node:net'
import { containsPublish } from '../../core/contains-publish.ts'
import { systemErrorCode } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import type { Applicant } from '../../core/ports/admission.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { interceptAccepts, pausedSocketOf, peerOf, type SocketHandle } from '../system/socket-internals.ts'
import type { ListenerComponents } from './listener.ts'
import { clientDescriptorsMax } from './open-files.ts'
import { parseProxyHeader } from './proxy-header.ts'

/** By then, a device that does not await CONNACK has normally sent its PUBLISH. */
const FIRST_READ_MS = 200
const BATCH_MS = 50
const readBuffer = Buffer.allocUnsafe(limits.ordinaryConnectBytesMax)

/** For a socket that was parked: when its first input was read, by `Clock.now`. */
export const parkedInputTimes = new WeakMap<Socket, number>()

/** `listening` are the sockets of one port. `serve` gets the connections that were parked, when they are admitted. */
export function parkWhileOverloaded(
  listening: readonly Server[],
  components: ListenerComponents,
  serve: (socket: Socket) => void,
): void {
  const { admission, clock } = components
  const readLater = delayed(clock, FIRST_READ_MS, parked => parked.read())
  const rejectLater = delayed(clock, limits.connectTimeoutMs, parked =>
    parked.reject('the CONNECT timed out waiting for admission'),
  )
  const descriptorsMax = clientDescriptorsMax()
  const park = (handle: SocketHandle): boolean => {
    if (admission?.isOverloaded !== true || handle.fd >= descriptorsMax) return false
    admission.noteAccepted(listening.length)
    const parked = new ParkedConnection(handle, components, serve)
    admission.enqueue(serve, parked)
    readLater(parked)
    rejectLater(parked)
    return true
  }
  for (const server of listening) interceptAccepts(server, park)
}

type ParkedAction = (parked: ParkedConnection) => void

/** Runs an action for each connection that is still parked after `delayMs`. A timer for each would take more memory than the connection. */
function delayed(clock: Clock, delayMs: number, action: ParkedAction): ParkedAction {
  /** The connections that share the latest timer. */
  let latest: ParkedConnection[] = []
  let batchEndMs = -Infinity
  return parked => {
    const nowMs = clock.now()
    if (nowMs >= batchEndMs) {
      const batch: ParkedConnection[] = (latest = [])
      batchEndMs = nowMs + BATCH_MS
      clock.schedule(delayMs + BATCH_MS, () => {
        for (const due of batch.splice(0)) if (!due.hasLeft()) action(due)
      })
    }
    latest.push(parked)
  }
}

class ParkedConnection implements Applicant {
  readonly #handle: SocketHandle
  readonly #components: ListenerComponents
  readonly #serve: (socket: Socket) => void
  #input: Buffer | undefined
  #inputAtMs = 0
  #isParked = true

  constructor(handle: SocketHandle, components: ListenerComponents, serve: (socket: Socket) => void) {
    this.#handle = handle
    this.#components = components
    this.#serve = serve
  }

  hasLeft(): boolean {
    return !this.#isParked
  }

  start(): void {
    if (this.#input !== undefined) this.read()
    if (!this.hasLeft()) this.#release()
  }

  reject(detail: string): void {
    this.read()
    if (!this.hasLeft()) this.#close(detail)
  }

  /** Closes the connection if the client has left. Releases it if the input may include a PUBLISH, which a close would discard. */
  read(): void {
    const chunk = readAvailable(this.#handle)
    if (chunk === 'nothing') return
    if (chunk === 'closed') return this.#close('the client disconnected while it waited for admission')
    if (this.#input === undefined) this.#inputAtMs = this.#components.clock.now()
    const input = Buffer.concat(this.#input === undefined ? [chunk] : [this.#input, chunk])
    this.#input = input
    const header = parseProxyHeader(input)
    const packetsStart = typeof header === 'object' ? header.byteCount : 0
    if (chunk.length === readBuffer.length || containsPublish(input, packetsStart)) this.#release()
  }

  #release(): void {
    this.#isParked = false
    const socket = pausedSocketOf(this.#handle)
    if (this.#input !== undefined) {
      socket.unshift(this.#input)
      parkedInputTimes.set(socket, this.#inputAtMs)
    }
    this.#serve(socket)
  }

  #close(detail: string): void {
    this.#isParked = false
    const cause = this.#input === undefined ? 'silent' : 'unavailable'
    this.#components.ended.note(cause, { remote: peerOf(this.#handle), detail })
    this.#handle.close()
  }
}

/** The returned bytes are valid until the next call. */
function readAvailable({ fd }: SocketHandle): Buffer | 'nothing' | 'closed' {
  try {
    const byteCount = readSync(fd, readBuffer, 0, readBuffer.length, null)
    return byteCount === 0 ? 'closed' : readBuffer.subarray(0, byteCount)
  } catch (error) {
    return systemErrorCode(error) === 'EAGAIN' ? 'nothing' : 'closed'
  }
}
