import { hashText } from '../../../core/interest-hash.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { Publication } from '../../../core/publication.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'

/** Identifies a message by the parts that every broker passes on. */
export function fingerprintOf({ topic, payload }: Pick<Publication, 'topic' | 'payload'>): string {
  return `${hashText(asBuffer(payload).toString('latin1'))} ${payload.length} ${topic}`
}

/** Values by fingerprint or topic. Each is forgotten one to three periods after it was set. */
export class RecentMessages<Value> {
  readonly #clock: Clock
  readonly #periodMs: number
  #current = new Map<string, Value>()
  #previous = new Map<string, Value>()
  #sinceMs = 0

  constructor(clock: Clock, periodMs: number) {
    this.#clock = clock
    this.#periodMs = periodMs
  }

  get(key: string): Value | undefined {
    this.#rotate()
    return this.#current.get(key) ?? this.#previous.get(key)
  }

  set(key: string, value: Value): void {
    this.#rotate()
    this.#current.set(key, value)
  }

  #rotate(): void {
    const ageMs = this.#clock.now() - this.#sinceMs
    if (ageMs < this.#periodMs) return
    this.#previous = ageMs < 2 * this.#periodMs ? this.#current : new Map<string, Value>()
    this.#current = new Map()
    this.#sinceMs += ageMs
  }
}
