/** Two events this close together are a burst. A client that reconnects alone cannot cause one. */
const BURST_MS = 2
const BUSY_MS = 250

/** Tells concurrent session migrations, which can share work if they wait for each other, from single ones, which should not wait. */
export class BurstDetector {
  #lastMs = -Infinity
  #busyUntilMs = -Infinity

  note(nowMs: number): void {
    if (nowMs - this.#lastMs < BURST_MS) this.#busyUntilMs = nowMs + BUSY_MS
    this.#lastMs = nowMs
  }

  /** True for `BUSY_MS` after a burst. */
  isBusy(nowMs: number): boolean {
    return nowMs < this.#busyUntilMs
  }
}
