import type { Logger } from '../../../core/ports/logger.ts'

/** Closes components in the reverse order of their opening. */
export class Closers {
  readonly #logger: Logger
  readonly #closers: (() => Promise<void> | void)[] = []

  constructor(logger: Logger) {
    this.#logger = logger
  }

  add(close: () => Promise<void> | void): void {
    this.#closers.push(close)
  }

  /** Closes every component, logging failures. Never rejects. A component that outlasts `deadline` finishes closing in the background. */
  async closeAll(deadline?: () => Promise<void>): Promise<void> {
    for (const close of this.#closers.splice(0).reverse()) {
      try {
        await (deadline === undefined ? close() : Promise.race([close(), deadline()]))
      } catch (error) {
        this.#logger.warn('failed to close a component; shutdown continues', {
          event: 'node.close-failed',
          error: String(error),
        })
      }
    }
  }
}
