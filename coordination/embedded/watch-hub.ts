import type {
  CoordinationEntry,
  CoordinationEvent,
  CoordinationWatch,
  CoordinationWatcher,
} from '../../core/ports/coordination-store.ts'
import { keyOf } from '../store/store-calls.ts'
import type { KeyValueState } from './key-value-state.ts'

interface Snapshot {
  readonly entries: readonly CoordinationEntry[]
  readonly revision: number
}

interface Watching {
  readonly prefix: string
  readonly watcher: CoordinationWatcher
  /** Revision up to which the watcher has been notified; undefined while it awaits a reset. */
  notifiedRevision: number | undefined
  /** A reset that is held back until `notify` reaches its revision, because it may include uncommitted changes. */
  heldReset?: Snapshot | undefined
  closed: boolean
}

/**
 * Delivers the changes of a `KeyValueState` to watchers, up to the revision passed to `notify`. A watcher whose next
 * changes have been compacted is reset with a snapshot of its prefix, once `notify` has reached the snapshot's revision.
 */
export class WatchHub {
  readonly #state: KeyValueState
  readonly #watching = new Set<Watching>()
  #notifiedRevision = 0

  constructor(state: KeyValueState) {
    this.#state = state
  }

  /** Adds a watcher and snapshots its prefix. Call `start` once, to deliver the snapshot and later changes. */
  add(prefix: string, watcher: CoordinationWatcher): CoordinationWatch & { start(): void } {
    const watching: Watching = { prefix, watcher, notifiedRevision: undefined, closed: false }
    const snapshot = this.#snapshotOf(prefix)
    this.#watching.add(watching)
    return {
      start: () => {
        if (!watching.closed) this.#reset(watching, snapshot)
      },
      close: () => {
        watching.closed = true
        this.#watching.delete(watching)
      },
    }
  }

  /** Notifies every watcher of the changes up to `revision`. */
  notify(revision: number): void {
    const after = this.#notifiedRevision
    this.#notifiedRevision = revision
    const latest = this.#state.changesBetween(after, revision)
    for (const watching of this.#watching) {
      this.#releaseReset(watching)
      if (watching.notifiedRevision === undefined || watching.notifiedRevision >= revision || watching.closed)
        continue
      this.#notifyOne(
        watching,
        watching.notifiedRevision,
        revision,
        watching.notifiedRevision === after ? latest : undefined,
      )
    }
  }

  close(): void {
    for (const watching of this.#watching) watching.closed = true
    this.#watching.clear()
  }

  #snapshotOf(prefix: string): Snapshot {
    return { entries: this.#state.range(prefix), revision: this.#state.revision }
  }

  /** Delivers the snapshot, and then any later changes that `notify` has already reached. */
  #reset(watching: Watching, { entries, revision }: Snapshot): void {
    watching.heldReset = undefined
    watching.notifiedRevision = revision
    watching.watcher.onReset(entries, revision)
    if (this.#notifiedRevision > revision && !watching.closed)
      this.#notifyOne(watching, revision, this.#notifiedRevision)
  }

  #releaseReset(watching: Watching): void {
    const { heldReset } = watching
    if (heldReset !== undefined && heldReset.revision <= this.#notifiedRevision)
      this.#reset(watching, heldReset)
  }

  /** Sends one watcher its changes after `notifiedRevision` up to `revision`, or begins a reset if they were compacted. */
  #notifyOne(
    watching: Watching,
    notifiedRevision: number,
    revision: number,
    changes = this.#state.changesBetween(notifiedRevision, revision),
  ): void {
    if (changes === undefined) {
      watching.notifiedRevision = undefined
      watching.heldReset = this.#snapshotOf(watching.prefix)
      return this.#releaseReset(watching)
    }
    watching.notifiedRevision = revision
    let events: CoordinationEvent[] | undefined
    for (const change of changes) {
      for (const event of change.events)
        if (hasPrefix(keyOf(event), watching.prefix)) (events ??= []).push(event)
    }
    if (events !== undefined) watching.watcher.onEvents(events, revision)
  }
}

/** Like `startsWith`, but checks the prefix's last character first. This rejects most keys sooner, because all keys begin alike. */
function hasPrefix(key: string, prefix: string): boolean {
  const last = prefix.length - 1
  return (last < 0 || key[last] === prefix[last]) && key.startsWith(prefix)
}
