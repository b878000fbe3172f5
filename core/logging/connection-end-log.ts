/**
 * Counts and logs, by cause, client connections that were refused or ended without the client's DISCONNECT. It does not close them.
 *
 * The first connections of each interval are logged individually, with a cap per client so that one client in a
 * reconnect loop cannot hide the others. The rest are summarized in one line. Client-supplied text is escaped and
 * truncated.
 */
import { addressOf } from '../address-of.ts'
import { LogBudget } from './log-budget.ts'
import { limits } from '../limits.ts'
import type { Clock } from '../ports/clock.ts'
import type { LogEventFields, LogFields, Logger } from '../ports/logger.ts'
import { printable } from './printable.ts'

interface Cause {
  /** `warn`: may need operator action. `info`: part of the normal client or node lifecycle. */
  readonly level: 'warn' | 'info'
  readonly description: string
  /** Length of the logging interval. Default: one minute. */
  readonly intervalMs?: number
}

const MINUTE_MS = 60_000

const causes = {
  'not-authorized': { level: 'warn', description: 'not authorised' },
  'bad-packet': { level: 'warn', description: 'a packet is malformed or not allowed' },
  'too-large': { level: 'warn', description: 'a packet is too large' },
  'not-mqtt': { level: 'warn', description: 'the data received is not MQTT' },
  tls: { level: 'warn', description: 'the TLS handshake failed' },
  websocket: { level: 'warn', description: 'the request is not for MQTT over WebSocket' },
  quota: { level: 'warn', description: 'a quota is exhausted' },
  'connect-rate': { level: 'warn', description: 'the client exceeded the connection rate limit' },
  'connections-max': { level: 'warn', description: 'the connectionsMax limit is reached' },
  unavailable: { level: 'warn', description: 'the node cannot serve the client now' },
  leaving: { level: 'info', description: 'the node is stopping or draining' },
  'taken-over': { level: 'info', description: 'a newer connection took over the client id' },
  'keep-alive': { level: 'info', description: 'keep alive timeout' },
  expired: { level: 'info', description: 'the client’s credentials have expired' },
  lost: { level: 'info', description: 'the connection was lost without DISCONNECT' },
  // A longer interval, because load balancers probe the port every few seconds.
  silent: { level: 'info', description: 'the client sent no data', intervalMs: 60 * MINUTE_MS },
} as const satisfies Readonly<Record<string, Cause>>

export type EndCause = keyof typeof causes

export const endCauses = Object.keys(causes) as readonly EndCause[]

/** Identifies the connection, as far as it is known, and describes why it ended. */
export interface EndedConnection {
  readonly clientId?: string | undefined
  readonly user?: string | undefined
  /** The entry of `mqtt.listeners` that accepted the connection. */
  readonly listener?: string | undefined
  /** The client's `address:port`. */
  readonly remote: string
  readonly detail: string
}

interface Interval {
  readonly endsAtMs: number
  readonly first: LogBudget
  /** Number of connections that were not logged individually. */
  suppressed: number
  latest: EndedConnection | undefined
}

export class ConnectionEndLog {
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #counts = new Map<EndCause, number>()
  readonly #intervals = new Map<EndCause, Interval>()

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock
    this.#logger = logger
  }

  /** Returns how many connections have ended for this cause since the node started. */
  count(cause: EndCause): number {
    return this.#counts.get(cause) ?? 0
  }

  note(cause: EndCause, connection: EndedConnection): void {
    this.#counts.set(cause, this.count(cause) + 1)
    this.summarize()
    const interval = this.#intervalOf(cause)
    if (!interval.first.take(sourceOf(connection))) {
      interval.suppressed++
      interval.latest = connection
      return
    }
    this.#log(cause, 'connection ended', { event: 'client.connection-ended', ...fieldsOf(cause, connection) })
  }

  /** Logs the summary of each expired interval, or of every interval if `all` is true. Call periodically. */
  summarize(all = false): void {
    const nowMs = this.#clock.now()
    for (const [cause, { endsAtMs, suppressed, latest }] of this.#intervals) {
      if (!all && nowMs < endsAtMs) continue
      this.#intervals.delete(cause)
      if (latest === undefined) continue
      this.#log(cause, 'more connections ended', {
        event: 'client.more-connections-ended',
        count: suppressed,
        ...fieldsOf(cause, latest),
      })
    }
  }

  #intervalOf(cause: EndCause): Interval {
    const known = this.#intervals.get(cause)
    if (known !== undefined) return known
    const { intervalMs = MINUTE_MS }: Cause = causes[cause]
    const endsAtMs = this.#clock.now() + intervalMs
    const interval = { endsAtMs, first: new LogBudget(), suppressed: 0, latest: undefined }
    this.#intervals.set(cause, interval)
    return interval
  }

  #log(cause: EndCause, summary: string, fields: LogEventFields): void {
    const { level, description } = causes[cause]
    this.#logger[level](`${summary}: ${description}`, fields)
  }
}

function fieldsOf(
  reason: EndCause,
  { clientId, user, listener, remote, detail }: EndedConnection,
): LogFields {
  return {
    reason,
    ...(clientId !== undefined && { clientId: printable(clientId, limits.loggedNameLengthMax) }),
    ...(user !== undefined && { user: printable(user, limits.loggedNameLengthMax) }),
    ...(listener !== undefined && { listener }),
    remote,
    detail: printable(detail, limits.loggedDetailLengthMax),
  }
}

function sourceOf({ clientId = '', user = '', remote }: EndedConnection): string {
  return JSON.stringify([clientId, user, addressOf(remote)])
}
