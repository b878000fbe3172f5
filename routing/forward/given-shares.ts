/**
 * To which node this one gave each QoS 2 publication of a shared subscription: a publisher that sends it again, perhaps to this
 * node's next life, reaches the member that had it, and no second one (PROTOCOL 12.2).
 *
 * It gives nothing itself. Invariant: what is noted with a receipt is on disk with it. The oldest are forgotten.
 */
import type { NodeId } from '../../src/core/ids.ts'
import { forgetOldest } from '../../src/core/forget-oldest.ts'
import { limits } from '../../src/core/limits.ts'
import type { SharedTarget } from '../../src/core/ports/routing.ts'
import type { SeenJournal } from '../../src/core/ports/seen-journal.ts'
import type { MessageId } from '../../src/core/publication.ts'

export interface GivenShare {
  readonly target: SharedTarget
  readonly nodeId: NodeId
}

/** Neither a group nor a filter can contain it [MQTT-1.5.4-2]. */
const APART = '\0'

export class GivenShares {
  readonly #journal: Pick<SeenJournal, 'rememberShared'>
  /** By the names of ids. */
  readonly #shares = new Map<string, GivenShare[]>()

  constructor(journal: Pick<SeenJournal, 'rememberShared'>) {
    this.#journal = journal
  }

  /** Takes what an earlier life kept under this key; false when the key is about something else. */
  restore(key: string): boolean {
    const [name, group, filter, nodeId] = key.split(APART)
    if (name === undefined || group === undefined || filter === undefined || nodeId === undefined)
      return false
    this.#put(name, { target: { group, filter }, nodeId })
    return true
  }

  /** `isKept`: this node's next life may be sent the publication again. */
  note(id: MessageId, { group, filter }: SharedTarget, nodeId: NodeId, isKept: boolean): void {
    const name = nameOf(id)
    this.#put(name, { target: { group, filter }, nodeId })
    if (isKept) this.#journal.rememberShared([name, group, filter, nodeId].join(APART))
  }

  of(id: MessageId): readonly GivenShare[] {
    return this.#shares.get(nameOf(id)) ?? []
  }

  #put(name: string, share: GivenShare): void {
    const shares = this.#shares.get(name) ?? []
    const others = shares.filter(({ target }) => !isSame(target, share.target))
    this.#shares.set(name, [...others, share])
    forgetOldest(this.#shares, limits.seenIdsKeptMax)
  }
}

export function isSame(one: SharedTarget, other: SharedTarget): boolean {
  return one.group === other.group && one.filter === other.filter
}

function nameOf({ incarnation, number }: MessageId): string {
  return `${incarnation}/${number}`
}
