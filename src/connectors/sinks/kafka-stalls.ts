/** Times a Kafka request from its last progress. The client's own timeout would run from its start. */
import * as kafka from '@platformatic/kafka'
import type { Clock } from '../../../core/ports/clock.ts'
import { startStallTimer } from '../../../core/stall-timer.ts'
import { SocketProgress } from '../../system/socket-progress.ts'

/** The `requestTimeout` of a connection on which every request uses `unlessStalled`: the longest that Node.js allows. */
export const NO_REQUEST_TIMEOUT = 2 ** 31 - 1

/** Settles like `response`, or closes the connection and rejects if no bytes move on it for `timeoutMs`. */
export function unlessStalled<Response>(
  { socket }: kafka.Connection,
  clock: Clock,
  timeoutMs: number,
  response: Promise<Response>,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    const timer = startStallTimer(clock, timeoutMs, new SocketProgress().add(socket).read, () => {
      reject(new kafka.TimeoutError('Request timed out', { canRetry: true }))
      socket.destroy()
    })
    void response.then(resolve, reject).then(() => timer.cancel())
  })
}
