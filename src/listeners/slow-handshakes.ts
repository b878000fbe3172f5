/**
 * Bounds the memory of slow TLS handshakes across all listeners of a process. A handshake that outlasts `connectTimeoutMs` needs one of
 * `slowTlsHandshakesMax` slots. It keeps that slot until it ends, so a fleet of slow devices makes progress however large it is.
 */
import type { Socket } from 'node:net'
import type { Server } from 'node:tls'
import { limits } from '../../core/limits.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import { parentOf, socketInternals } from '../system/socket-internals.ts'
import { endpointsOf } from './remote-address.ts'

const NO_SLOT = `the handshake took over ${limits.connectTimeoutMs / 1000} s while ${limits.slowTlsHandshakesMax} other slow handshakes were in progress`

const slots = new Set<Timer>()

/** Calls `abort` if the handshake becomes slow while no slot is free. Call the returned function when the handshake ends. */
export function watchHandshake(clock: Clock, abort: (reason: string) => void): () => void {
  const timer = clock.schedule(limits.connectTimeoutMs, () => {
    if (slots.size < limits.slowTlsHandshakesMax) slots.add(timer)
    else abort(NO_SLOT)
  })
  return () => {
    timer.cancel()
    slots.delete(timer)
  }
}

/** Watches the handshakes of Node's TLS. Call it before the native engine takes over the server's `connection` event. */
export function limitSlowHandshakes(server: Server, clock: Clock): void {
  const pending = new Map<Socket | string, () => void>()
  server.on('connection', (socket: Socket) => {
    const key = socketInternals.areAvailable ? socket : endpointsOf(socket)
    const unwatch = watchHandshake(clock, reason => socket.destroy(new Error(reason)))
    const onEnd = (): void => {
      unwatch()
      pending.delete(key)
      socket.off('close', onEnd)
    }
    pending.set(key, onEnd)
    socket.on('close', onEnd)
  })
  server.on('secureConnection', socket => pending.get(parentOf(socket) ?? endpointsOf(socket))?.())
}
