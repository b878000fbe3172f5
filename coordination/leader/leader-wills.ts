/**
 * Publishes the wills of dead nodes' clients, on the leader (PROTOCOL 11).
 *
 * A due will is moved from `wills/` to `firing/` in a fenced transaction that finds it unchanged (see `Verdict`),
 * then published, then deleted. Invariant: a will stored in full in `firing/` is always published, by this leader or a
 * later one, under its original message id, by which every node drops duplicates. Each attempt chooses shared-subscription members
 * again, so a retry may reach a second member on another node.
 */
import { errorMessage } from '../../core/errors.ts'
import type { ClientId } from '../../core/ids.ts'
import type {
  CoordinationCompare,
  CoordinationEntry,
  CoordinationOperation,
} from '../../core/ports/coordination-store.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import type { LeaderTerm } from './leader-term.ts'
import { isAtRevision } from '../store/store-calls.ts'
import { decodeWill } from '../records/will-record.ts'
import type { CoordinationContext } from '../coordination-context.ts'

/**
 * Publishes a will under its message id. Resolves after the local commit and, at QoS 1 or 2, once each matching node has accepted
 * the will or the will is in the outbox for that node. It also resolves if a full outbox drops the will or a durable queue refuses it.
 * `dueAtMs` is the will's stored due time, by its owner's wall clock.
 */
export type PublishWill = (will: WillRecord, dueAtMs?: number) => Promise<void>

interface WillsContext extends Pick<CoordinationContext, 'store' | 'clock' | 'logger' | 'keys'> {
  readonly publish: PublishWill
}

/** A decision about one client of a dead node, applied only if its comparisons hold. */
export interface Verdict {
  /** Comparisons on the owner's member key, the will, and the session record if it still names that owner. */
  readonly compare: readonly CoordinationCompare[]
  /** Writes that end the session or discard the will, if any. */
  readonly operations: readonly CoordinationOperation[]
  /** The will to be published. */
  readonly will: CoordinationEntry | undefined
}

/** A will in `firing/`. That key does not name the client, so `clientId` is known only to the leader that moved the will there. */
type Firing = CoordinationEntry & { readonly clientId?: ClientId }

/** Verdicts per transaction: well below the operation limit, and at most 256 KiB of maximum-size wills. */
export const VERDICTS_MAX = 60
/** How long the leader waits for nodes to accept a will; after that the will is retried later. */
const ACCEPTANCE_MS = 10_000
/** Interval for retrying wills left in `firing/`. The wait is skipped in a new term, and after an error while moving wills there. */
const RECOVER_INTERVAL_MS = 30_000

export class LeaderWills {
  readonly stats = {
    /** Wills of dead nodes' clients published by this node as leader, including retries. */
    published: 0,
    /** Wills in `firing/` that were header-only or unreadable, and so not published. Unreadable ones in `wills/` are not counted. */
    leftOut: 0,
  }
  readonly #context: WillsContext
  #recoverAtMs = 0

  constructor(context: WillsContext) {
    this.#context = context
  }

  /** Resets the state for a new term. */
  open(): void {
    this.#recoverAtMs = 0
  }

  /**
   * Applies the verdicts and publishes their wills; pass at most VERDICTS_MAX. Returns the verdicts that were applied. Throws like
   * `LeaderTerm.write`.
   */
  async apply(term: LeaderTerm, verdicts: readonly Verdict[]): Promise<readonly Verdict[]> {
    const firings = verdicts.map(({ will }) => will && this.#firing(will))
    const success = verdicts.map(({ compare, operations, will }, index): CoordinationOperation => {
      const firing = firings[index]
      const fire: CoordinationOperation[] = []
      if (will !== undefined) fire.push({ type: 'delete', key: will.key })
      if (will !== undefined && firing !== undefined) {
        fire.push({ type: 'put', key: firing, value: will.value })
      }
      const transaction = { compare, success: [...operations, ...fire], failure: [] }
      return { type: 'transaction', transaction }
    })
    // If the response is lost, the next recovery finds the wills in `firing/`.
    const recoverAtMs = this.#recoverAtMs
    this.#recoverAtMs = 0
    const result = await term.write([], success)
    this.#recoverAtMs = recoverAtMs
    if (result === undefined) return []
    const held = verdicts.map((_, index) => {
      const answer = result.results[index]
      return answer?.type === 'transaction' && answer.result.succeeded
    })
    const due = verdicts.flatMap(({ will }, index): Firing[] => {
      const key = firings[index]
      if (will === undefined || held[index] !== true) return []
      if (key === undefined) {
        this.#context.logger.warn('dropped an unreadable will', { event: 'will.unreadable', key: will.key })
        return []
      }
      const clientId = this.#context.keys.clientOfWill(will.key)
      return [{ ...will, key, clientId, createRevision: result.revision, modRevision: result.revision }]
    })
    await this.#publishAll(term, due)
    return verdicts.filter((_, index) => held[index] === true)
  }

  /** If due, publishes wills left in `firing/` by an earlier leader, a lost response or a failure. Throws like `LeaderTerm.write`. */
  async recover(term: LeaderTerm): Promise<void> {
    const { store, keys, clock } = this.#context
    if (clock.now() < this.#recoverAtMs) return
    const { entries } = await term.read(store.range(keys.firings))
    for (let at = 0; at < entries.length; at += VERDICTS_MAX) {
      await this.#publishAll(term, entries.slice(at, at + VERDICTS_MAX))
    }
    this.#recoverAtMs = clock.now() + RECOVER_INTERVAL_MS
  }

  /** Returns the will's `firing/` key, or undefined if the value is unreadable. */
  #firing({ value }: CoordinationEntry): string | undefined {
    const id = decodeWill(value)?.id
    return id && this.#context.keys.firing(id.incarnation, id.number)
  }

  /** Publishes the wills, then deletes from `firing/` those that were accepted in time or can never be published. */
  async #publishAll(term: LeaderTerm, firings: readonly Firing[]): Promise<void> {
    if (firings.length === 0) return
    const done = new Set<CoordinationEntry>()
    const attempts = firings.map(async firing => {
      if (await this.#publish(firing)) done.add(firing)
    })
    await this.#waitFor(attempts)
    if (done.size === 0) return
    await term.write(
      [],
      Array.from(done, ({ key, modRevision }) => ({
        type: 'transaction',
        transaction: {
          compare: [isAtRevision(key, modRevision)],
          success: [{ type: 'delete', key }],
          failure: [],
        },
      })),
    )
  }

  /** Publishes one will from `firing/`. Returns false if it must be retried later. Never rejects. */
  async #publish({ key, value, clientId }: Firing): Promise<boolean> {
    const { logger, publish } = this.#context
    const kept = decodeWill(value)
    if (kept?.will === undefined) {
      this.stats.leftOut++
      logger.warn(
        'the will of a dead node’s client is lost: it exceeded the size limit or the will budget of the coordination store',
        {
          event: 'will.lost',
          key,
          clientId,
        },
      )
      return true
    }
    try {
      this.stats.published++
      await publish(kept.will, kept.dueAtMs)
      return true
    } catch (error) {
      logger.warn('could not publish a will; retrying later', {
        event: 'will.publish-failed',
        key,
        reason: errorMessage(error),
      })
      return false
    }
  }

  async #waitFor(attempts: readonly Promise<void>[]): Promise<void> {
    const all = Promise.all(attempts)
    await new Promise<void>(resolve => {
      const timer = this.#context.clock.schedule(ACCEPTANCE_MS, resolve)
      void all.then(() => {
        timer.cancel()
        resolve()
      })
    })
  }
}
