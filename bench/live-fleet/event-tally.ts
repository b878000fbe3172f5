/** What the devices have experienced since an event began. */
export interface EventCounts {
  attempts: number
  /** Attempts that got no CONNACK in time. */
  timeouts: number
  /** Accepted connections that have ended. */
  disconnects: number
  /** Devices that have lost more than one accepted connection. */
  disconnectedTwice: number
  /** Devices that have come online at least once. */
  returned: number
}

interface Outage {
  disconnects: number
  /** Undefined while the device is online. */
  sinceMs: number | undefined
  totalMs: number
}

export class EventTally {
  readonly counts: EventCounts = {
    attempts: 0,
    timeouts: 0,
    disconnects: 0,
    disconnectedTwice: 0,
    returned: 0,
  }
  readonly #outages = new Map<number, Outage>()
  readonly #returned = new Set<number>()

  noteDisconnect(device: number, nowMs: number): void {
    const outage = this.#outages.getOrInsert(device, { disconnects: 0, sinceMs: undefined, totalMs: 0 })
    outage.sinceMs ??= nowMs
    this.counts.disconnects++
    if (++outage.disconnects === 2) this.counts.disconnectedTwice++
  }

  noteOnline(device: number, nowMs: number): void {
    this.counts.returned = this.#returned.add(device).size
    const outage = this.#outages.get(device)
    if (outage?.sinceMs === undefined) return
    outage.totalMs += nowMs - outage.sinceMs
    outage.sinceMs = undefined
  }

  /** For each device that was disconnected, its total time offline, including an outage that has not ended. */
  outagesMs(nowMs: number): number[] {
    return Array.from(this.#outages.values(), ({ totalMs, sinceMs = nowMs }) => totalMs + nowMs - sinceMs)
  }
}
