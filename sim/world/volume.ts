import type { Clock } from '../../core/ports/clock.ts'

/** The block device under a node's store and its hosted replicas. While it hangs, operations neither complete nor fail. */
export class Volume {
  /**
   * If true, the stores on this volume write like `LevelStore`: a write is atomic, and its trailers are computed when it begins.
   * Replication then holds changes back during a slow write. Otherwise each batch gets its trailers at once, and a crash may split a write.
   */
  readonly hasAtomicWrites: boolean
  #hung: 'writes' | 'reads and writes' | undefined
  readonly #blocked: (() => void)[] = []

  constructor(hasAtomicWrites = false) {
    this.hasAtomicWrites = hasAtomicWrites
  }

  get isHung(): boolean {
    return this.#hung !== undefined
  }

  get blocksReads(): boolean {
    return this.#hung === 'reads and writes'
  }

  /** With `writes`, reads still succeed, as from a cache. Synchronous reads always do. */
  hang(operations: 'writes' | 'reads and writes' = 'writes'): void {
    this.#hung = operations
  }

  resume(): void {
    this.#hung = undefined
    for (const operation of this.#blocked.splice(0)) operation()
  }

  /** Call while the volume hangs. `operation` runs on the caller's clock, so that it ends with the caller's process. */
  whenResumed(clock: Clock, operation: () => void): void {
    this.#blocked.push(() => clock.schedule(0, operation))
  }

  resumed(clock: Clock): Promise<void> {
    return new Promise(resolve => this.whenResumed(clock, resolve))
  }
}
