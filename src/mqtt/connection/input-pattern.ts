import type { InputCoalescing } from '../../../core/ports/clock.ts'
import type { Session } from '../session/session.ts'
import { packetType } from '../wire/packet-types.ts'

/** Input after a shorter silence may have waited for the broker's response. */
const RAPID_MS = 15
/** The same in turns, for long ones. A PUBACK waits for the turns of up to three nodes, and for a commit. */
const RAPID_TURNS = 6.5
/** A device that connects and subscribes stays below this many rapid inputs in a row. */
const SUSTAINED_FROM = 16

interface ReadingConnection {
  readonly session: Pick<Session, 'isCaughtUp' | 'queueDeliveries' | 'client'> | undefined
  readonly lastReceivedAtMs: number
  rapidInputs: number
}

/** Tells `coalescing` whether a delay would slow this client down. Call it before updating `lastReceivedAtMs`. */
export function reportInput(
  connection: ReadingConnection,
  chunk: Uint8Array,
  nowMs: number,
  coalescing: InputCoalescing,
): void {
  const silentMs = nowMs - connection.lastReceivedAtMs
  if (silentMs >= Math.max(RAPID_MS, RAPID_TURNS * coalescing.turnMs)) {
    connection.rapidInputs = 0
    coalescing.onIsolatedInput(nowMs, silentMs)
  } else if (!isIdleAcknowledgement(connection, chunk)) {
    if (connection.rapidInputs < SUSTAINED_FROM) connection.rapidInputs++
    else coalescing.onSustainedInput(nowMs)
  }
}

/** True if the chunk appears to be a PUBACK that no message waits for, as from a backend that keeps up. */
function isIdleAcknowledgement({ session }: ReadingConnection, chunk: Uint8Array): boolean {
  return (
    chunk[0] === packetType.puback << 4 &&
    session?.isCaughtUp === true &&
    session.queueDeliveries === undefined &&
    session.client?.pendingRetained === undefined
  )
}
