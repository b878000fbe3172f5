/** Limits the time for which one connection's input keeps the event loop from serving other clients. */
import type { SinkAction } from '../wire/packet-framer.ts'
import { packetType } from '../wire/packet-types.ts'
import type { Connection } from './connection.ts'

const SUBSCRIBING_MS_MAX = 10
/** Longer, because each subscriber gets the messages of a turn in one write, and shorter turns would multiply the writes of a fan-out. */
const OTHER_MS_MAX = 100
/** Other packets are so cheap that the clock is read only for one in this many. */
const CHECK_INTERVAL_PACKETS = 16

/** Call after a packet has been handled. Returns `pause` if the connection's further input must wait for the next turn. */
export function yieldIfDue(connection: Connection, type: number): SinkAction {
  const { clock, stats } = connection.services
  const isSubscribing = type === packetType.subscribe || type === packetType.unsubscribe
  if (!isSubscribing && stats.packetsReceived % CHECK_INTERVAL_PACKETS !== 0) return 'continue'
  const elapsedMs = clock.now() - connection.lastReceivedAtMs
  if (elapsedMs < (isSubscribing ? SUBSCRIBING_MS_MAX : OTHER_MS_MAX)) return 'continue'
  // A flush has to finish before the takeover or shutdown that has caused it.
  if (connection.state !== 'connected' || connection.backlog?.isFlushing === true) return 'continue'
  clock.defer(() => connection.continueReading())
  return 'pause'
}
