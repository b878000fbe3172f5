import type { Logger } from '../../core/ports/logger.ts'

/** Logs once when the first of a store's watches breaks and once when all have recovered: they usually fail together. */
export class BrokenWatches {
  readonly #logger: Logger
  readonly #broken = new Set<object>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  broke(watch: object, prefix: string, reason: string): void {
    if (this.#broken.size === 0)
      this.#logger.warn('etcd watch failed; listing the keys again', {
        event: 'etcd.watch-failed',
        prefix,
        reason,
      })
    this.#broken.add(watch)
  }

  works(watch: object): void {
    if (this.#broken.delete(watch) && this.#broken.size === 0)
      this.#logger.info('etcd watch recovered', { event: 'etcd.watch-recovered' })
  }

  /** Called when a watch is closed. */
  forget(watch: object): void {
    this.#broken.delete(watch)
  }
}
