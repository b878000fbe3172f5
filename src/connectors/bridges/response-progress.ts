/**
 * Tells whether a connection's traffic explains why its oldest packet has no response yet. The packet may still be leaving, or the
 * response may be queued behind inbound messages.
 *
 * Traffic alone would also excuse a broker that sends messages and never responds. A ping therefore follows the packet. Once the ping is
 * answered, both directions have been flushed, and only the arrival of one large packet still counts.
 */
import type { Progress } from '../../../core/stall-timer.ts'

interface ObservedClient {
  readonly traffic: Progress
  /** The oldest packet that awaits a response. */
  oldest(): object | undefined
  /** The number of complete packets received. */
  packetCount(): number
  afterRoundTrip(done: () => void): void
}

export function responseProgress(client: ObservedClient): Progress {
  let wait: { readonly packet: object | undefined; ping: 'unsent' | 'sent' | 'answered' } | undefined
  let seen = { traffic: 0, packetCount: 0 }
  let changeCount = 0
  return () => {
    const [packet, before] = [client.oldest(), seen]
    seen = { traffic: client.traffic(), packetCount: client.packetCount() }
    if (wait === undefined || wait.packet !== packet) {
      // A packet that has only begun to wait is no progress.
      if (wait?.packet !== undefined || seen.traffic !== before.traffic) changeCount++
      wait = { packet, ping: 'unsent' }
    } else if (seen.traffic !== before.traffic) {
      const current = wait
      if (current.ping !== 'answered' || seen.packetCount === before.packetCount) changeCount++
      if (current.ping === 'unsent' && packet !== undefined) {
        current.ping = 'sent'
        client.afterRoundTrip(() => (current.ping = 'answered'))
      }
    }
    return changeCount
  }
}
