/** Tracks each message from its sending to its first arrival, so that its size does not depend on the length of the run. */
export class MessageLedger {
  acknowledged = 0
  /** Repeated arrivals of messages that must arrive exactly once. */
  duplicates = 0
  /** The messages that have not arrived, by payload; true once acknowledged. */
  readonly #inflight = new Map<string, boolean>()
  #lastId = 0

  /** The acknowledged messages that have not arrived yet. */
  get missing(): string[] {
    return [...this.#inflight].filter(([, isAcknowledged]) => isAcknowledged).map(([payload]) => payload)
  }

  /** Passes a unique payload to `publish`, which resolves when the broker has acknowledged it. `label` identifies a lost message. */
  async send(label: string, publish: (payload: string) => Promise<void>): Promise<void> {
    const payload = `${label} #${++this.#lastId} at ${new Date().toISOString()}`
    this.#inflight.set(payload, false)
    await publish(payload)
    this.acknowledged++
    if (this.#inflight.has(payload)) this.#inflight.set(payload, true)
  }

  receive(payload: string, isExactlyOnce: boolean): void {
    if (!this.#inflight.delete(payload) && isExactlyOnce) this.duplicates++
  }
}
