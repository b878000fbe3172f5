/**
 * Assigns message ids (PROTOCOL 6): this node's incarnation and a counter.
 *
 * There are two series. Publications routed immediately are numbered from 1 and normally reach a peer in ascending order, so receivers can
 * track them cheaply. Reserved numbers, for wills, start at `FIRST_WILL_NUMBER` and may be published at any later time. A restart repeats
 * no id, because each run has a new incarnation (but see PROTOCOL 14.3 for imported data directories).
 */
import type { Incarnation } from '../../core/ids.ts'
import { FIRST_WILL_NUMBER, type MessageId } from '../../core/publication.ts'

export class MessageIds {
  #incarnation: Incarnation | undefined
  #last = 0
  #lastReserved = FIRST_WILL_NUMBER - 1

  /** Called when the node has joined. No ids are assigned before that. */
  start(incarnation: Incarnation): void {
    this.#incarnation = incarnation
  }

  /** The latest id returned by `next`, if any. */
  get last(): MessageId | undefined {
    if (this.#incarnation === undefined || this.#last === 0) return undefined
    return { incarnation: this.#incarnation, number: this.#last }
  }

  /** Returns an id for a publication that is routed in this event loop turn; undefined before `start`. */
  next(): MessageId | undefined {
    if (this.#incarnation === undefined) return undefined
    return { incarnation: this.#incarnation, number: ++this.#last }
  }

  /** Returns an id for a publication that this node, or another on its behalf, may publish later. */
  reserve(): MessageId | undefined {
    if (this.#incarnation === undefined) return undefined
    return { incarnation: this.#incarnation, number: ++this.#lastReserved }
  }
}
