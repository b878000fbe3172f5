/** Serves this member's retained index to the workers that have none (PROTOCOL 10.11). */
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { covers, type RetainedCoverage } from '../../../core/retained/retained-coverage.ts'
import { compareStamps, isTombstone } from '../../../core/retained/retained-entry.ts'
import { storeOutcome, type EncodedEntry, type SharingFrame } from '../../wire/retained-frame-codec.ts'
import { decodeEntries, encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import { AttachedReader } from './attached-reader.ts'
import type { SharingContext } from './sharing-context.ts'

type Request = Exclude<SharingFrame, { type: 'time' | 'status' | 'changes' | 'found' | 'stored' }>

export class IndexSource {
  readonly #context: SharingContext
  readonly #readers = new Map<NodeId, AttachedReader>()
  /** Responses that wait for the journal, in order. */
  readonly #uncommitted: { readonly sequence: number; readonly send: () => void }[] = []

  constructor(context: SharingContext) {
    this.#context = context
    context.journal.onCommitted(() => this.#sendCommitted())
  }

  get readerCount(): number {
    return this.#readers.size
  }

  detach(nodeId: NodeId): void {
    this.#readers.get(nodeId)?.close()
    this.#readers.delete(nodeId)
  }

  stop(): void {
    for (const nodeId of this.#readers.keys()) this.detach(nodeId)
  }

  tick(): void {
    const { links, transport } = this.#context
    for (const nodeId of this.#readers.keys())
      if ((links.get(nodeId)?.pump.heldBytes ?? 0) > limits.retainedRequestedBytesMax)
        transport.disconnect(nodeId, 'peer did not read the retained messages that it requested')
  }

  /** Reports a topic's new version to the readers whose subscriptions may have missed it. */
  changed(entry: RetainedEntry): void {
    if (this.#readers.size === 0) return
    const interested = this.#context.interestedIn(entry)
    const nowMs = this.#context.clock.now()
    let encoded: EncodedEntry | undefined
    for (const [nodeId, reader] of this.#readers)
      if (nowMs < reader.unconfirmedUntilMs || interested.includes(nodeId))
        reader.report(entry.topic, (encoded ??= encodeEntry(this.#context, entry)))
  }

  /** Returns false if the frame is invalid. */
  handle(link: RetainedLink, frame: Request): boolean {
    const reader = this.#readers.get(link.nodeId)
    switch (frame.type) {
      case 'attach':
        this.#attach(link, frame.sinceMs)
        return true
      case 'detach':
        this.detach(link.nodeId)
        return true
      case 'ping':
        this.#onPing(link, reader, frame.time)
        return true
      case 'store':
        return this.#onStore(link, frame)
      case 'read':
        reader?.whenCaughtUp(() => reader.read(frame))
        break
      case 'skip':
        reader?.whenCaughtUp(() => reader.skip(frame))
        break
      case 'close':
        reader?.whenCaughtUp(() => reader.closeCursor(frame.cursor))
    }
    return reader !== undefined
  }

  #attach(link: RetainedLink, sinceMs: number): void {
    this.detach(link.nodeId)
    const reader = new AttachedReader(this.#context, link)
    this.#readers.set(link.nodeId, reader)
    if (sinceMs > 0) void reader.catchUp(sinceMs)
  }

  #onPing(link: RetainedLink, reader: AttachedReader | undefined, time: number): void {
    const { hybridClock, count, byteCount } = this.#context.replica
    hybridClock.follow(time)
    // STATUS would tell the reader that it has the changes so far.
    if (reader?.isCatchingUp === true) link.send({ type: 'changes', lastRequest: 0, entries: [] })
    else link.send({ type: 'status', time: hybridClock.next(), count, byteCount })
  }

  #onStore(link: RetainedLink, { request, entries }: Extract<Request, { type: 'store' }>): boolean {
    const { replica, timeline, journal } = this.#context
    const coverage = replica.coverage.current()
    const outcomes = decodeEntries(entries, timeline.now())?.map(entry => this.#store(entry, coverage))
    if (outcomes === undefined) return false
    if (request === 0) return true
    const send = (): void => link.send({ type: 'stored', request, outcomes: Uint8Array.from(outcomes) })
    this.#uncommitted.push({ sequence: journal.appended, send })
    this.#sendCommitted()
    return true
  }

  #store(entry: RetainedEntry, { periods, forgottenMs }: RetainedCoverage): number {
    const { replica } = this.#context
    const stampMs = wallMsOf(entry.stamp.time)
    const isDeletedIfUnknown = stampMs <= forgottenMs && (isTombstone(entry) || covers(periods, stampMs))
    if (isDeletedIfUnknown && replica.entryOf(entry.topic) === undefined) return storeOutcome.superseded
    replica.applyUnrouted(entry, true)
    const current = replica.entryOf(entry.topic)
    const difference = current === undefined ? -1 : compareStamps(current.stamp, entry.stamp)
    if (difference === 0) return storeOutcome.stored
    return difference > 0 ? storeOutcome.superseded : storeOutcome.rejected
  }

  #sendCommitted(): void {
    while ((this.#uncommitted[0]?.sequence ?? Infinity) <= this.#context.journal.committed)
      this.#uncommitted.shift()?.send()
  }
}
