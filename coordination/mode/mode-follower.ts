/**
 * Follows the cluster's subscription mode record (PROTOCOL 9): applies it to the feeds (the gossip and etcd channels that
 * propagate subscriptions), and acknowledges their progress in a key on the node's lease.
 *
 * The leader decides the next phase (`mode-driver.ts`). If there is no record, this node writes the configured mode or,
 * after the store was emptied, the mode it last followed. Invariant: a mode record's `epoch` is acknowledged only with
 * the progress that the feeds reported for that record's plan.
 */
import type { Incarnation } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type {
  CoordinationEntry,
  CoordinationEvent,
  CoordinationStoreStatus,
  CoordinationWatch,
} from '../../core/ports/coordination-store.ts'
import {
  incarnationName,
  type EtcdLoad,
  type FeedProgress,
  type InterestFeedSwitch,
  type ModeAnswer,
  type ModeRefusal,
  type ModeStatus,
  type SubscriptionMode,
  type SwitchCheck,
} from '../../core/ports/subscription-mode.ts'
import { Backoff } from '../../core/backoff.ts'
import type { IncarnationRef } from '../records/keys.ts'
import {
  beginSwitch,
  decodeAck,
  decodeMode,
  encodeAck,
  encodeMode,
  planOf,
  withoutComparison,
  type ModeAck,
  type ModeRecord,
} from '../records/mode-record.ts'
import { withoutPending } from '../records/member-record.ts'
import { isAtRevision, isPresent, keyOf, resultOf } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { StoreSizeReader } from '../store/store-size.ts'
import { QuotaGuard } from './quota-guard.ts'

interface FollowerContext extends CoordinationContext {
  /** This process's incarnation; 0 before it is allocated. */
  readonly incarnation: () => Incarnation
  /** The lease to attach acknowledgements to; undefined while the node has none or may not act. */
  readonly leaseId: () => string | undefined
  /** Last known live members, including this node while it is registered. */
  readonly members: () => readonly IncarnationRef[]
  /** The mode to propose if the cluster has none and this process has not followed one before. */
  readonly initialMode: SubscriptionMode
  readonly storeSize: StoreSizeReader | undefined
}

/** `before` is undefined for the first record. Records are skipped if the watch is reset. */
type RecordListener = (record: ModeRecord, before: ModeRecord | undefined) => void

const NOT_SET = refusal('joining', 'the cluster’s subscription mode is not set yet')
const NO_PROGRESS: FeedProgress = { isDone: false, compared: [], fault: undefined, isStoreFull: false }

export class ModeFollower {
  readonly stats = {
    /** Mode switches that this node saw complete. */
    switched: 0,
    aborted: 0,
  }
  readonly quota: QuotaGuard
  record: ModeRecord | undefined
  /** Mod revision of the record as last seen; 0 without one. */
  revision = 0
  readonly #context: FollowerContext
  readonly #backoff: Backoff
  readonly #acks = new Map<string, ModeAck>()
  readonly #known = Promise.withResolvers<void>()
  readonly #recordListeners: RecordListener[] = []
  #watch: CoordinationWatch | undefined
  #feeds: InterestFeedSwitch | undefined
  #forecast: (() => EtcdLoad) | undefined
  /** This node's progress in the switch phase of the current mode record. */
  #progress = NO_PROGRESS
  #isWriting = false
  #retry: Timer | undefined
  #isClosed = false
  #onChanged = (): void => {}

  constructor(context: FollowerContext) {
    this.#context = context
    this.#backoff = new Backoff(context.clock, context.random, 100, 2000)
    this.quota = new QuotaGuard({
      ...context,
      memberCount: () => Math.max(1, context.members().length),
      forecastBytes: () => {
        const { snapshotBytes = 0, historyBytes = 0 } = this.#forecast?.() ?? {}
        return snapshotBytes + historyBytes
      },
      onChanged: () => this.#follow(),
    })
  }

  /** Sets the listener that is called when the record or an acknowledgement has changed. */
  onChanged(listener: () => void): void {
    this.#onChanged = listener
  }

  onRecord(listener: RecordListener): void {
    this.#recordListeners.push(listener)
  }

  /** Resolves when the mode is known, or on `close`. */
  start(): Promise<void> {
    const { store, keys } = this.#context
    this.#watch = store.watch(keys.mode, {
      onReset: entries => this.#reset(entries),
      onEvents: events => this.#apply(events),
    })
    return this.#known.promise
  }

  /**
   * Sets the channels that propagate subscriptions (gossip, etcd) and applies the current mode record to them. Call after `start`.
   * `forecast` estimates this member's load in etcd mode.
   */
  serve(feeds: InterestFeedSwitch, forecast: () => EtcdLoad): void {
    this.#feeds = feeds
    this.#forecast = forecast
    this.#follow()
  }

  status(): ModeStatus {
    const { initialMode, members } = this.#context
    const record = this.record
    if (record === undefined) return { mode: initialMode, epoch: 0, current: undefined, last: undefined }
    const { mode, epoch, current, last } = record
    const paused = this.quota.pauseReason
    if (current === undefined) return { mode, epoch, current, last, paused }
    const incarnations = members()
    const done = incarnations.filter(({ nodeId, incarnation }) => {
      return this.#acks.get(incarnationName(nodeId, incarnation))?.epoch === epoch
    })
    const { from, to, phase, startedAtMs, phaseAtMs, requestedBy } = current
    return {
      mode,
      epoch,
      current: {
        from,
        to,
        phase,
        startedAtMs,
        phaseAtMs,
        requestedBy,
        done: done.map(({ nodeId }) => nodeId),
        members: incarnations.map(({ nodeId }) => nodeId),
      },
      last,
      paused,
    }
  }

  /** Makes the checks of `request` without writing. Rejects with COORDINATION_UNAVAILABLE. */
  async check(to: SubscriptionMode, bytes: number): Promise<SwitchCheck> {
    const store = await this.#context.store.status()
    const record = this.record
    if (record === undefined) return { store, refusal: NOT_SET }
    const { current, mode } = record
    if (current !== undefined) return { store, refusal: current.to === to ? undefined : busyWith(current.to) }
    return { store, refusal: mode === to ? undefined : spaceRefusal(to, store, bytes) }
  }

  /**
   * Requests a switch to mode `to`. `bytes` estimates the space that all members' subscriptions would take in the store in mode `etcd`.
   * Rejects with COORDINATION_UNAVAILABLE if a store request fails; the switch may then have started, and it is safe to retry.
   */
  async request(to: SubscriptionMode, bytes: number): Promise<ModeAnswer> {
    const { store, clock, keys, nodeId } = this.#context
    const { entry } = await store.get(keys.mode)
    const record = entry && decodeMode(entry.value)
    if (entry === undefined || record === undefined) return NOT_SET
    const { epoch, current, mode } = record
    if (current !== undefined) {
      if (current.to === to) return { isAccepted: true, isChange: true, epoch }
      return busyWith(current.to)
    }
    if (mode === to) return { isAccepted: true, isChange: false, epoch }
    const refused = spaceRefusal(to, await store.status(), bytes)
    if (refused !== undefined) return refused
    const generation = (await store.get(keys.generation)).entry?.modRevision ?? 0
    const { entries } = await store.range(keys.members)
    const incarnations = withoutPending(entries).map(({ key }) => key.slice(keys.members.length))
    const begun = beginSwitch(record, { to, nodeId, lives: incarnations }, clock.wallNow())
    const result = resultOf(
      await store.transact({
        compare: [isAtRevision(keys.mode, entry.modRevision), isAtRevision(keys.generation, generation)],
        success: [{ type: 'put', key: keys.mode, value: encodeMode(begun) }],
        failure: [],
      }),
    )
    if (!result.succeeded)
      return refusal('busy', 'a node joined or another switch started at the same time; try again')
    return { isAccepted: true, isChange: true, epoch: begun.epoch }
  }

  close(): void {
    this.#isClosed = true
    this.quota.stop()
    this.#watch?.close()
    this.#retry?.cancel()
    this.#known.resolve()
  }

  #reset(entries: readonly CoordinationEntry[]): void {
    const { keys } = this.#context
    this.#acks.clear()
    for (const entry of entries) this.#noteAck(entry)
    this.#observe(entries.find(({ key }) => key === keys.mode))
    this.#settle()
    this.#onChanged()
  }

  #apply(events: readonly CoordinationEvent[]): void {
    const { keys } = this.#context
    for (const event of events) {
      if (event.type === 'put') this.#noteAck(event.entry)
      else this.#acks.delete(event.key.slice(keys.modeAcks.length))
      if (keyOf(event) === keys.mode) this.#observe(event.type === 'put' ? event.entry : undefined)
    }
    this.#settle()
    this.#onChanged()
  }

  #noteAck({ key, value }: CoordinationEntry): void {
    const { keys } = this.#context
    const ack = key.startsWith(keys.modeAcks) ? decodeAck(value) : undefined
    if (ack !== undefined) this.#acks.set(key.slice(keys.modeAcks.length), ack)
  }

  #observe(entry: CoordinationEntry | undefined): void {
    const { logger, keys } = this.#context
    const record = entry && decodeMode(entry.value)
    if (entry !== undefined && record === undefined) {
      logger.error('ignoring a subscription mode record in an unrecognized format', {
        event: 'subscription-mode.record-invalid',
        key: keys.mode,
      })
      return
    }
    this.revision = entry?.modRevision ?? 0
    if (record === undefined) return
    const before = this.record
    this.record = record
    if (before !== undefined && record.epoch > before.epoch) this.#report(before, record)
    for (const listener of this.#recordListeners) listener(record, before)
    this.#known.resolve()
    if (before?.epoch !== record.epoch || before.mode !== record.mode) this.#follow()
  }

  #report(before: ModeRecord, { mode, current, last }: ModeRecord): void {
    const { logger } = this.#context
    if (current !== undefined) {
      const { from, to, phase } = current
      logger.info('switching the subscription mode', {
        event: 'subscription-mode.switching',
        from,
        to,
        phase,
      })
    }
    if (last !== undefined && last.epoch > before.epoch) {
      this.stats[last.outcome]++
      if (last.outcome === 'switched')
        logger.info('switched the subscription mode', { event: 'subscription-mode.switched', mode })
      else
        logger.warn('the subscription mode switch was aborted; the previous mode remains active', {
          event: 'subscription-mode.switch-aborted',
          mode,
          reason: last.reason ?? '',
        })
    }
  }

  #follow(): void {
    const record = this.record
    if (this.#feeds === undefined || record === undefined || this.#isClosed) return
    const plan = planOf(record)
    if (plan.writes.includes('etcd')) this.quota.start()
    else this.quota.stop()
    this.#progress = NO_PROGRESS
    this.#feeds.follow({ ...plan, isEtcdPaused: this.quota.pauseReason !== undefined }, progress => {
      if (this.record?.epoch !== record.epoch) return
      this.#progress = progress
      if (progress.isStoreFull) this.quota.onRefused()
      this.#settle()
    })
  }

  /** Writes the record or a pending acknowledgement, one write at a time, until none is due. */
  #settle(): void {
    if (this.#isClosed || this.#isWriting || this.#retry !== undefined) return
    const write = this.#dueWrite()
    if (write === undefined) return
    this.#isWriting = true
    void this.#perform(write)
  }

  #dueWrite(): (() => Promise<boolean>) | undefined {
    if (this.revision === 0) return () => this.#create()
    if (this.record !== undefined && this.quota.pauseReason !== undefined) {
      // A paused member has no records to compare. It advances the switch itself, because a leader on 0.4.0 would wait and then abort.
      const next = withoutComparison(this.record, this.#context.clock.wallNow())
      if (next !== undefined) return () => this.#replace(next)
    }
    const ack = this.#ownAck()
    return ack !== undefined && this.#isNews(ack) ? () => this.#acknowledge(ack) : undefined
  }

  /** Never rejects. */
  async #perform(write: () => Promise<boolean>): Promise<void> {
    const isWritten = await write()
    this.#isWriting = false
    if (this.#isClosed) return
    if (isWritten) this.#backoff.reset()
    // The write normally shows up in the watch. Check again in case it does not.
    this.#retry = this.#context.clock.schedule(this.#backoff.next(), () => {
      this.#retry = undefined
      this.#settle()
    })
  }

  #create(): Promise<boolean> {
    const { mode, epoch } = this.record ?? { mode: this.#context.initialMode, epoch: 0 }
    return this.#replace({ mode, epoch: epoch + 1, current: undefined, last: undefined })
  }

  /** Writes the record, unless it has changed since this node last saw it. */
  async #replace(record: ModeRecord): Promise<boolean> {
    const { store, keys, nodeId, incarnation } = this.#context
    const outcome = await store.transact({
      compare: [isAtRevision(keys.mode, this.revision), isPresent(keys.member(nodeId, incarnation()))],
      success: [{ type: 'put', key: keys.mode, value: encodeMode(record) }],
      failure: [],
    })
    return outcome.outcome === 'done'
  }

  #isNews(ack: ModeAck): boolean {
    const { nodeId, incarnation } = this.#context
    const held = this.#acks.get(incarnationName(nodeId, incarnation()))
    return (
      held?.epoch !== ack.epoch ||
      held.fault !== ack.fault ||
      ack.compared.some(peer => !held.compared.includes(peer))
    )
  }

  #ownAck(): ModeAck | undefined {
    const { isDone, compared } = this.#progress
    const record = this.record
    const fault =
      this.#progress.fault ?? (record?.current?.to === 'etcd' ? this.quota.pauseReason : undefined)
    if (record?.current === undefined || !(isDone || fault !== undefined)) return undefined
    return { epoch: record.epoch, compared, fault }
  }

  async #acknowledge(ack: ModeAck): Promise<boolean> {
    const { store, keys, nodeId, incarnation, leaseId: lease } = this.#context
    const leaseId = lease()
    if (leaseId === undefined) return false
    const outcome = await store.transact({
      compare: [isPresent(keys.member(nodeId, incarnation()))],
      success: [{ type: 'put', key: keys.modeAck(nodeId, incarnation()), value: encodeAck(ack), leaseId }],
      failure: [],
    })
    return outcome.outcome === 'done'
  }
}

function spaceRefusal(
  to: SubscriptionMode,
  { sizeInUseBytes, quotaBytes, alarm }: CoordinationStoreStatus,
  bytes: number,
): ModeRefusal | undefined {
  if (alarm !== undefined) return refusal('alarm', `the coordination store rejects writes (${alarm})`)
  if (to === 'gossip' || quotaBytes === undefined) return undefined
  const freeBytes = quotaBytes * limits.etcdQuotaShareMax - sizeInUseBytes
  const usage = `${sizeInUseBytes} of ${quotaBytes} bytes are in use, and the limit is ${100 * limits.etcdQuotaShareMax} %`
  if (freeBytes <= 0) return refusal('full', usage)
  return bytes > freeBytes ? refusal('quota', `about ${bytes} bytes would be written, ${usage}`) : undefined
}

function busyWith(to: SubscriptionMode): ModeRefusal {
  return refusal('busy', `a switch to ${to} is in progress`)
}

function refusal(reason: ModeRefusal['refusal'], detail: string): ModeRefusal {
  return { isAccepted: false, refusal: reason, detail }
}
