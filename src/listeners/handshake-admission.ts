import type { Socket } from 'node:net'
import type { Applicant } from '../../core/ports/admission.ts'
import type { ListenerComponents } from './listener.ts'
import { remoteOf } from './remote-address.ts'

/** A connection that is silent for this long is queued anyway, so that the server's own timeouts come to apply. */
const SILENCE_MS_MAX = 2000
/** One TLS record. A connection that sends more is not read further while it waits. */
const INPUT_BYTES_MAX = 16 * 1024

/**
 * Returns a connection handler that calls `serve`, which begins a TLS or WebSocket handshake, once admission control allows it.
 * `isBlocked` returns true while the threads that run handshakes are fully loaded.
 */
export function afterAdmission(
  components: ListenerComponents,
  serve: (socket: Socket) => void,
  isBlocked: () => boolean = () => false,
): (socket: Socket) => void {
  const { admission } = components
  if (admission === undefined) return serve
  return socket => {
    if (!isBlocked() && admission.admitsHandshake()) serve(socket)
    else hold(socket, components, serve, applicant => admission.enqueue(serve, { ...applicant, isBlocked }))
  }
}

/** Calls `enqueue` on the first input. Keeps reading, because a socket reports its end only after its input has been consumed. */
function hold(
  socket: Socket,
  { clock, ended }: ListenerComponents,
  serve: (socket: Socket) => void,
  enqueue: (applicant: Applicant) => void,
): void {
  const remote = remoteOf(socket)
  let input: Buffer | undefined
  let isQueued = false
  const enqueueOnce = (): void => {
    if (isQueued) return
    isQueued = true
    silence.cancel()
    enqueue({ hasLeft: () => socket.destroyed, start, reject })
  }
  const onReadable = (): void => {
    if (input !== undefined && input.length >= INPUT_BYTES_MAX) return
    const chunk = socket.read() as Buffer | null
    if (chunk === null) return
    input = input === undefined ? chunk : Buffer.concat([input, chunk])
    enqueueOnce()
  }
  const onLeft = (): void => {
    silence.cancel()
    ended.note('silent', { remote, detail: 'the client disconnected before its handshake began' })
    socket.destroy()
  }
  const start = (): void => {
    socket.off('readable', onReadable).off('end', onLeft).off('error', onLeft)
    if (input !== undefined) socket.unshift(input)
    serve(socket)
  }
  const reject = (detail: string): void => {
    ended.note('unavailable', { remote, detail })
    socket.destroy()
  }
  const silence = clock.schedule(SILENCE_MS_MAX, enqueueOnce)
  socket.on('readable', onReadable).on('end', onLeft).on('error', onLeft)
}
