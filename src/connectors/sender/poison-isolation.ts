/**
 * Tells a poison message from an outage, for errors that do not say which it is.
 *
 * A message that fails alone becomes a suspect. It is retried alone, and later messages with its ordering key are held, while other keys
 * are sent. A failure is a *strike* if the destination has accepted another message since the suspect's previous failure; an outage
 * therefore gives no strikes. If a suspect is accepted, the destination was at fault, and all suspects are cleared.
 *
 * If only held messages are left, the next one is sent as a *probe*, ahead of its suspect. It is sent directly after the suspect has
 * failed, so it arrives out of order only if an outage ends between the two requests. After a timeout that gap would be long, so the
 * suspect first gets a *recheck*: one more attempt with a short timeout.
 */
import { Backoff } from '../../../core/backoff.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { Random } from '../../../core/ports/random.ts'
import { keyOf } from '../../queues/partition/key-order.ts'
import { HeldMessages, type Entry } from './held-messages.ts'

/** A suspect is neither overtaken nor rejected before it has failed this often. A timeout counts `TIMEOUT_WEIGHT` times. */
const FAILURES_MIN = 8
const TIMEOUT_WEIGHT = 3
/** Nor before it has failed for this long, unless another poison message was found within `RECENT_MS`. */
const PATIENCE_MS = 5000
/** Replaces `PATIENCE_MS` if two suspects were accepted within `RECENT_MS`. */
const UNSTABLE_PATIENCE_MS = 15_000
const RECENT_MS = 30_000
const STRIKES_MIN = 4
/** If no other message is left to try, one strike is enough when it is followed by this many failures. */
const CONFIRMATIONS_MIN = 3
const RETRY_MS_MIN = 100
const RETRY_MS_MAX = 500
const BACKOFF_MS_MAX = 10_000
/** Other messages that may fail in a row before the next retry of a suspect is awaited. */
const TRIES_PER_ROUND = 8

interface Suspect {
  readonly entry: Entry
  readonly key: string
  readonly sinceMs: number
  failures: number
  strikes: number
  /** Failures since the last strike. */
  confirmations: number
  /** How often the destination became unreachable directly after this message had failed. */
  crashes: number
  /** True once the destination has been reopened after a failure of this message. */
  isChecked: boolean
  /** The values of `#acceptedCount` and `#turn` at the last failure. */
  acceptedCount: number
  turn: number
  /** The earliest time for a retry after an acceptance. */
  dueMs: number
}

export interface Attempt {
  readonly isTimeout: boolean
  readonly isRecheck: boolean
  /** True if the failure closes the connection. */
  readonly isClosing: boolean
  /** The number of messages that the sender has not settled, including the suspects. */
  readonly unsettledCount: number
}

export class PoisonIsolation {
  /** The messages that wait behind a suspect. */
  readonly held = new HeldMessages(keyOf)
  readonly #clock: Clock
  readonly #backoff: Backoff
  readonly #requeue: (entries: readonly Entry[]) => void
  /** In queue order. A suspect stays here while it is in flight. */
  #suspects: Suspect[] = []
  #acceptedCount = 0
  /** Counts the failures of single messages. */
  #turn = 0
  /** The suspect of the latest attempt, if that has failed. */
  #latest: Suspect | undefined
  /** The suspect that the next request may overtake. */
  #overtakable: Suspect | undefined
  /** True if the latest failure was a timeout of full length. */
  #needsRecheck = false
  /** Set from the failure of a single message until the next acceptance. */
  #stalledSinceMs: number | undefined
  /** While stalled, each round retries one suspect and then allows this many other messages. */
  #triesLeft = 0
  #nextRoundMs = 0
  /** True if anything but a suspect has failed since the last acceptance. */
  #isInDoubt = false
  #rejectedAtMs = -Infinity
  /** The last two times at which a suspect was accepted. */
  #clearedAtMs: [number, number] = [-Infinity, -Infinity]

  /** `requeue` returns messages to the ordinary flow. */
  constructor(clock: Clock, random: Random, requeue: (entries: readonly Entry[]) => void) {
    this.#clock = clock
    this.#backoff = new Backoff(clock, random, 2 * RETRY_MS_MAX, BACKOFF_MS_MAX)
    this.#requeue = requeue
  }

  /** The number of ordinary messages that may be in flight. */
  get allowance(): number {
    if (this.#stalledSinceMs === undefined || this.#suspects.length === 0) return Infinity
    return this.#triesLeft > 0 ? 1 : 0
  }

  /** True if poison messages are known to occur, and the destination has not been at fault since the last one. */
  get expectsPoison(): boolean {
    return this.#clock.now() - this.#rejectedAtMs < RECENT_MS
  }

  /** True if the destination fails at random, or enforces a rate limit with an ordinary error. */
  get isUnstable(): boolean {
    return this.#clock.now() - this.#clearedAtMs[0] < RECENT_MS
  }

  isSuspect(entry: Entry): boolean {
    return this.#find(entry) !== undefined
  }

  /** The suspect to retry next, and when. If its failure would be a strike, it goes before other messages, and otherwise after them. */
  nextRetry(): { readonly entry: Entry; readonly atMs: number; readonly isFirst: boolean } | undefined {
    if (this.#suspects.length === 0) return undefined
    const [keys, keysToRetry] = [new Set<string>(), new Set<string>()]
    let [afterAcceptance, leastRecent]: (Suspect | undefined)[] = []
    for (const suspect of this.#suspects) {
      if (this.#hasSeenAcceptance(suspect) && !keysToRetry.has(suspect.key)) {
        keysToRetry.add(suspect.key)
        if (suspect.dueMs < (afterAcceptance?.dueMs ?? Infinity)) afterAcceptance = suspect
      }
      if (!keys.has(suspect.key) && suspect.turn < (leastRecent?.turn ?? Infinity)) leastRecent = suspect
      keys.add(suspect.key)
    }
    if (afterAcceptance !== undefined)
      return { entry: afterAcceptance.entry, atMs: afterAcceptance.dueMs, isFirst: true }
    return leastRecent && { entry: leastRecent.entry, atMs: this.#nextRoundMs, isFirst: false }
  }

  /** Returns a probe for the suspect that has just failed, or that suspect for a recheck. Call it only if nothing else can be sent. */
  takeProbe(): { readonly entry: Entry; readonly isRecheck: boolean } | undefined {
    const first = this.#overtakable
    if (first === undefined) return undefined
    const hasFollowers = this.held.count > 0 || this.#suspects.length > 1
    if (this.#needsRecheck && first.strikes === 0 && hasFollowers)
      return { entry: first.entry, isRecheck: true }
    const entry = this.#probeBehind(first)
    if (entry === undefined) this.cancelProbe()
    return entry && { entry, isRecheck: false }
  }

  /** Call before any pause: an outage could end during it. */
  cancelProbe(): void {
    this.#overtakable = undefined
  }

  /** Returns true if the message was a suspect, which shows that the destination was at fault. */
  accepted(entry: Entry): boolean {
    if (this.#suspects.length === 0 && this.#stalledSinceMs === undefined) return false
    this.#acceptedCount++
    this.#stalledSinceMs = this.#latest = this.#overtakable = undefined
    this.#isInDoubt = false
    this.#backoff.reset()
    if (!this.isSuspect(entry)) return false
    this.#rejectedAtMs = -Infinity
    this.#clearedAtMs = [this.#clearedAtMs[1], this.#clock.now()]
    const others = this.#suspects.splice(0).flatMap(suspect => (suspect.entry === entry ? [] : suspect.entry))
    this.#requeue([...others, ...this.held.releaseAll()])
    return true
  }

  /**
   * Records that a message has failed alone. Returns `poison` if it is to be rejected, and `reopen` if the destination should be reopened,
   * which finds most outages before a probe is needed.
   */
  failed(entry: Entry, attempt: Attempt): 'poison' | 'reopen' | 'retry' {
    const { isTimeout, isRecheck, isClosing, unsettledCount } = attempt
    this.#needsRecheck = isTimeout && !isRecheck
    if (isRecheck) return 'retry'
    const nowMs = this.#clock.now()
    const known = this.#find(entry)
    const suspect = known ?? this.#add(entry)
    const isStrike = this.#hasSeenAcceptance(suspect)
    const isFirstOfKey = this.#suspects.find(({ key }) => key === suspect.key) === suspect
    suspect.failures += isTimeout ? TIMEOUT_WEIGHT : 1
    suspect.strikes += isStrike ? 1 : 0
    suspect.confirmations = isStrike ? 0 : suspect.confirmations + 1
    suspect.isChecked ||= isClosing || this.expectsPoison
    suspect.acceptedCount = this.#acceptedCount
    suspect.turn = ++this.#turn
    this.#latest = suspect

    const isMature = suspect.failures >= FAILURES_MIN && nowMs - suspect.sinceMs >= this.#patienceMs
    const isConfirmed =
      suspect.strikes > 0 &&
      suspect.confirmations >= CONFIRMATIONS_MIN &&
      unsettledCount === this.#suspects.length &&
      !this.#isInDoubt
    if (isMature && ((isStrike && suspect.strikes >= STRIKES_MIN) || isConfirmed)) {
      this.#rejectedAtMs = nowMs
      this.remove(entry)
      return 'poison'
    }

    const isUrgent = this.expectsPoison && (isStrike || suspect.failures <= FAILURES_MIN)
    const delayMs = isUrgent ? 0 : Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** (suspect.failures - 1))
    suspect.dueMs = nowMs + delayMs
    if (this.#stalledSinceMs === undefined) {
      this.#stalledSinceMs = nowMs
      this.#triesLeft = isTimeout ? 1 : TRIES_PER_ROUND
      this.#nextRoundMs = suspect.dueMs
    } else if (known === undefined) this.#triesLeft--
    else if (isFirstOfKey && !isStrike) {
      const isEarly = nowMs - this.#stalledSinceMs < this.#patienceMs + PATIENCE_MS / 2
      this.#triesLeft = Math.max(this.#triesLeft, isEarly || isTimeout ? 1 : TRIES_PER_ROUND)
      this.#nextRoundMs = nowMs + (isEarly ? delayMs : this.#backoff.next())
    }
    if (!isFirstOfKey || !isMature) return 'retry'
    if (!suspect.isChecked) {
      suspect.isChecked = true
      return 'reopen'
    }
    this.#overtakable = suspect
    return 'retry'
  }

  /** Records the failure of several messages together. */
  batchFailed(): void {
    this.#isInDoubt = true
    this.#latest = undefined
  }

  /** Records a failed attempt to connect. Earlier acceptances then no longer show that the destination works. */
  unreachable(): void {
    for (const suspect of this.#suspects) suspect.acceptedCount = this.#acceptedCount
    if (this.#latest !== undefined) this.#latest.crashes++
    // A message that crashes the destination every time can only be overtaken after the destination has restarted.
    if ((this.#overtakable?.crashes ?? 0) < CONFIRMATIONS_MIN) this.cancelProbe()
    this.#rejectedAtMs = -Infinity
    this.batchFailed()
  }

  /** Forgets a message that has been settled, if it is a suspect. */
  remove(entry: Entry): void {
    const suspect = this.#find(entry)
    if (suspect === undefined) return
    this.#suspects = this.#suspects.filter(other => other !== suspect)
    if (this.#overtakable === suspect) this.cancelProbe()
    if (this.#suspects.length === 0) this.#stalledSinceMs = undefined
    if (!this.#suspects.some(({ key }) => key === suspect.key)) this.#requeue(this.held.release(suspect.key))
  }

  /** Removes the messages for which `discards` returns true. It is not called for `inFlight`. */
  prune(discards: (entry: Entry) => boolean, inFlight: Entry | undefined): void {
    this.held.prune(discards)
    for (const { entry } of this.#suspects) if (entry !== inFlight && discards(entry)) this.remove(entry)
  }

  get #patienceMs(): number {
    if (this.expectsPoison) return 0
    return this.isUnstable ? UNSTABLE_PATIENCE_MS : PATIENCE_MS
  }

  #find(entry: Entry): Suspect | undefined {
    return this.#suspects.length === 0 ? undefined : this.#suspects.find(suspect => suspect.entry === entry)
  }

  #hasSeenAcceptance({ acceptedCount }: Suspect): boolean {
    return acceptedCount < this.#acceptedCount
  }

  #add(entry: Entry): Suspect {
    const suspect: Suspect = {
      entry,
      key: keyOf(entry.delivery.publication),
      sinceMs: this.#clock.now(),
      dueMs: 0,
      failures: 0,
      strikes: 0,
      confirmations: 0,
      crashes: 0,
      isChecked: false,
      acceptedCount: this.#acceptedCount,
      turn: 0,
    }
    const index = this.#suspects.findLastIndex(other => other.entry.sequence < entry.sequence)
    this.#suspects.splice(index + 1, 0, suspect)
    this.held.block(suspect.key)
    this.#isInDoubt = true
    return suspect
  }

  /** Prefers the suspect directly behind `first`, which may have failed only because of an outage, and then a message not yet tried. */
  #probeBehind(first: Suspect): Entry | undefined {
    const behind = this.#suspects.filter(other => other.key === first.key && other !== first)
    if (behind.some(other => this.#hasSeenAcceptance(other))) return undefined
    const [second] = behind
    if (second !== undefined && second.turn < first.turn) return second.entry
    if (this.#triesLeft <= 0) return undefined
    const untried = this.held.takeFirst(first.key)
    if (untried !== undefined) return untried
    this.#triesLeft--
    return behind.filter(({ turn }) => turn < first.turn).sort((a, b) => a.turn - b.turn)[0]?.entry
  }
}
