/**
 * What a reader knows of its source's index: the usage of the limits, and the versions of the topics that it has looked up.
 *
 * Invariant: `usage` is the source's last report, plus the messages that this worker has published since it requested that report. A
 * message on a topic that was not looked up counts as a new topic. At most one request is outstanding.
 */
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { SharedIndexView } from '../../../core/ports/retained-sharing.ts'
import { NO_VERSION, UsageTally, versionOf, type StoredVersion } from '../../../core/retained/limit-usage.ts'
import { compareStamps } from '../../../core/retained/retained-entry.ts'
import type { RetainedLink } from '../retained-links.ts'
import { FRAME_BYTES, type FrameOf, type SharingContext } from './sharing-context.ts'

/** A version is forgotten at the first tick after this time, so it is no staler than an index that waits for a batch. */
const KEPT_MS = 500
/** Beyond this estimated memory, further lookups wait until earlier ones are forgotten. */
const BYTES_MAX = 16 * 1024 * 1024
const LOOKUP_BYTES = 250
const RETRY_MS_MAX = 100

interface Lookup {
  readonly topic: string
  version: StoredVersion
  /** Infinity until the source has responded. */
  answeredAtMs: number
}

interface Request {
  readonly lookups: readonly Lookup[]
  readonly hasAllTenants: boolean
  readonly sentAtMs: number
  readonly publishedSince: UsageTally
}

interface Reader {
  readonly source: RetainedLink | undefined
  /** Sends the source the recent entries that it may lack. */
  sendUnsent(): void
}

export class SourceView implements SharedIndexView {
  usage = new UsageTally()
  absentBytes = 0
  hasTenantUsage = false
  readonly #context: SharingContext
  readonly #reader: Reader
  /** By topic, oldest first. */
  readonly #lookups = new Map<string, Lookup>()
  #byteCount = 0
  #unsent: Lookup[] = []
  #request: Request | undefined
  #lastRequest = 0
  #isReportDue = false

  constructor(context: SharingContext, reader: Reader) {
    this.#context = context
    this.#reader = reader
  }

  lookUp(topic: string): StoredVersion | undefined {
    const known = this.#lookups.get(topic)
    if (known !== undefined) return known.answeredAtMs === Infinity ? undefined : known.version
    if (this.#byteCount > BYTES_MAX) return undefined
    const lookup = { topic, version: versionOf(this.#context.replica.entryOf(topic)), answeredAtMs: Infinity }
    this.#lookups.set(topic, lookup)
    this.#byteCount += LOOKUP_BYTES + topic.length
    this.#unsent.push(lookup)
    this.#sendNext()
    return undefined
  }

  /** Grows with the age of the outstanding request, so that publishers do not spin while the source is paused. */
  get retryDelayMs(): number {
    const waitedMs = this.#context.clock.now() - (this.#request?.sentAtMs ?? -Infinity)
    return Math.min(RETRY_MS_MAX, 1 + Math.floor(waitedMs / 2))
  }

  /** Call for each retained message that is published on this worker, before `routed`. */
  published(entry: RetainedEntry): void {
    const before = this.#lookups.get(entry.topic)?.version ?? NO_VERSION
    const after = newerOf(before, versionOf(entry))
    this.usage.change(entry.topic, before, after)
    this.#request?.publishedSince.change(entry.topic, before, after)
  }

  routed(entry: RetainedEntry): void {
    const lookup = this.#lookups.get(entry.topic)
    if (lookup !== undefined) lookup.version = newerOf(lookup.version, versionOf(entry))
  }

  tick(): void {
    const oldestMs = this.#context.clock.now() - KEPT_MS
    for (const { topic, answeredAtMs } of this.#lookups.values()) {
      if (answeredAtMs > oldestMs) break
      this.#lookups.delete(topic)
      this.#byteCount -= LOOKUP_BYTES + topic.length
    }
    this.#isReportDue = true
    this.#sendNext()
  }

  /** Drops all lookups. The waiting publishers repeat theirs. */
  sourceChanged(): void {
    this.#lookups.clear()
    this.#byteCount = 0
    this.#unsent = []
    this.#request = undefined
    this.tick()
  }

  /** Returns false if the frame is invalid. */
  onUsage(frame: FrameOf<'usage'>): boolean {
    const request = this.#request
    // The response may be from an earlier attachment to the same source.
    if (request === undefined || frame.request !== this.#lastRequest) return true
    if (frame.versions.length !== request.lookups.length) return false
    const since = request.publishedSince
    if (request.hasAllTenants) this.usage = since
    const { usage } = this
    usage.count = frame.count + since.count
    usage.byteCount = frame.byteCount + since.byteCount
    usage.tenantAbsentBytes = frame.tenantAbsentBytes
    for (const { tenant, count, byteCount } of frame.tenants) {
      usage.tenantMessages.set(tenant, count + since.tenantMessages.of(tenant))
      usage.tenantBytes.set(tenant, byteCount + since.tenantBytes.of(tenant))
    }
    this.hasTenantUsage = true
    this.#answered(request, frame.versions)
    return true
  }

  #sendNext(): void {
    const { source } = this.#reader
    if (source === undefined || this.#request !== undefined) return
    const hasAllTenants = this.#isReportDue
    if (this.#unsent.length === 0 && !hasAllTenants) return
    const lookups = this.#takeUnsent()
    const topics = lookups.map(({ topic }) => topic)
    this.#request = {
      lookups,
      hasAllTenants,
      sentAtMs: this.#context.clock.now(),
      publishedSince: new UsageTally(),
    }
    this.#lastRequest++
    this.#isReportDue = false
    this.#reader.sendUnsent()
    source.send({ type: 'inspect', request: this.#lastRequest, hasAllTenants, topics })
  }

  #takeUnsent(): Lookup[] {
    let byteCount = 0
    const last = this.#unsent.findIndex(({ topic }) => (byteCount += topic.length) >= FRAME_BYTES)
    return this.#unsent.splice(0, last === -1 ? Infinity : last + 1)
  }

  #answered({ lookups }: Request, versions: readonly StoredVersion[]): void {
    const nowMs = this.#context.clock.now()
    for (const [index, lookup] of lookups.entries()) {
      lookup.version = newerOf(lookup.version, versions[index] ?? NO_VERSION)
      lookup.answeredAtMs = nowMs
    }
    this.#request = undefined
    this.#sendNext()
  }
}

function newerOf(known: StoredVersion, other: StoredVersion): StoredVersion {
  return compareStamps(known.stamp, other.stamp) > 0 ? known : other
}
