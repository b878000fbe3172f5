import type { Clock } from '../../core/ports/clock.ts'
import type { SocketStream } from './socket-stream.ts'

/** A batch ends in the first event loop turn after this time, even if connections keep arriving. */
const BATCH_MS_MAX = 4

type Accepted = Pick<SocketStream, 'startReading'>

/**
 * Starts reading from new connections together, as soon as an event loop turn accepts no further connection.
 *
 * Node accepts one connection per listening socket and turn. In a connection storm every turn would run the whole CONNECT path for a few
 * clients, on cold CPU caches.
 */
export function acceptBatch(clock: Pick<Clock, 'now' | 'defer'>): (connection: Accepted) => void {
  const waiting: Accepted[] = []
  let hasGrown = false
  let endMs = 0
  const afterTurn = (): void => {
    if (hasGrown && clock.now() < endMs) clock.defer(afterTurn)
    else for (const connection of waiting.splice(0)) connection.startReading()
    hasGrown = false
  }
  return connection => {
    hasGrown = true
    if (waiting.push(connection) > 1) return
    endMs = clock.now() + BATCH_MS_MAX
    clock.defer(afterTurn)
  }
}
