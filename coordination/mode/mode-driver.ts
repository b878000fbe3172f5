/**
 * The leader's side of a subscription mode switch (PROTOCOL 9): reads the members' acknowledgements of the current
 * phase and writes the next record.
 *
 * All state is in the store, so a new leader continues the switch; only the phase timeout restarts. Invariant: every
 * step is fenced by the leader's term and compares the record and the membership generation it was based on, so a node
 * that joins in between must acknowledge first.
 */
import { LeaderTerm } from '../leader/leader-term.ts'
import type { ModeFollower } from './mode-follower.ts'
import { judgePhase } from './mode-judgement.ts'
import { withoutPending } from '../records/member-record.ts'
import { decodeAck, encodeMode, type ModeAck } from '../records/mode-record.ts'
import { isAtRevision } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface DriverContext extends Omit<CoordinationContext, 'nodeId'> {
  readonly follower: Pick<ModeFollower, 'record' | 'revision' | 'onChanged'>
  /** True if the coordination store is too full for new persistent data. */
  readonly isStoreFull: () => boolean
}

/** Minimum time between two evaluations of a phase. */
const STEP_INTERVAL_MS = 50
/** Interval at which a switch without new acknowledgements is checked for departed members, a full store and the phase timeout. */
const CHECK_INTERVAL_MS = 500

export class ModeDriver {
  readonly #context: DriverContext
  #term: LeaderTerm | undefined
  /** The mode record's epoch whose acknowledgements are awaited, and when (monotonic ms) the wait began. */
  #waitingFor: { readonly epoch: number; readonly sinceMs: number } | undefined
  #wake = (): void => {}

  constructor(context: DriverContext) {
    this.#context = context
    context.follower.onChanged(() => this.#wake())
  }

  begin(number: number): void {
    this.end()
    const term = new LeaderTerm(this.#context, number)
    this.#term = term
    this.#waitingFor = undefined
    void term.repeat(
      () => this.#stepAndWait(term),
      reason =>
        this.#context.logger.debug('the subscription mode switch is waiting for the coordination store', {
          event: 'subscription-mode.switch-delayed',
          reason,
        }),
    )
  }

  end(): void {
    this.#term?.end()
    this.#term = undefined
    this.#wake()
  }

  /** Advances a switch if it can, then waits for a change or for the next periodic check. */
  async #stepAndWait(term: LeaderTerm): Promise<void> {
    const { clock, follower } = this.#context
    const changed = new Promise<void>(resolve => (this.#wake = resolve))
    await this.#step(term)
    await term.pause(STEP_INTERVAL_MS)
    const check = follower.record?.current && clock.schedule(CHECK_INTERVAL_MS, this.#wake)
    await changed
    check?.cancel()
  }

  async #step(term: LeaderTerm): Promise<void> {
    const { store, clock, keys, follower, isStoreFull } = this.#context
    const { record, revision } = follower
    if (record?.current === undefined) return
    const { epoch, current } = record
    if (this.#waitingFor?.epoch !== epoch) this.#waitingFor = { epoch, sinceMs: clock.now() }
    const elapsedMs = clock.now() - this.#waitingFor.sinceMs
    // Every join rewrites the `generation` key. Read it before the members, so that any later join makes the write below fail.
    const generation = (await term.read(store.get(keys.generation))).entry?.modRevision ?? 0
    const members = await term.read(store.range(keys.members))
    const incarnations = withoutPending(members.entries).map(({ key }) => key.slice(keys.members.length))
    const acks = await this.#acks(term)
    const nowMs = clock.wallNow()
    const next = judgePhase(record, current, {
      incarnations,
      acks,
      elapsedMs,
      isStoreFull: isStoreFull(),
      nowMs,
    })
    if (next === undefined) return
    await term.write(
      [isAtRevision(keys.mode, revision), isAtRevision(keys.generation, generation)],
      [{ type: 'put', key: keys.mode, value: encodeMode(next) }],
    )
  }

  async #acks(term: LeaderTerm): Promise<ReadonlyMap<string, ModeAck>> {
    const { store, keys } = this.#context
    const acks = new Map<string, ModeAck>()
    for (const { key, value } of (await term.read(store.range(keys.modeAcks))).entries) {
      const ack = decodeAck(value)
      if (ack !== undefined) acks.set(key.slice(keys.modeAcks.length), ack)
    }
    return acks
  }
}
