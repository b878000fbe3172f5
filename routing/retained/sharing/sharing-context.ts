import type { NodeId } from '../../../core/ids.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { RetainedRole } from '../../../core/ports/membership.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { RetainedCursor, RetainedEntry, RetainedReplica } from '../../../core/ports/retained.ts'
import type { LateSource, RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import type { LimitUsage } from '../../../core/retained/limit-usage.ts'
import type { IndexSummary, SharingFrame } from '../../wire/retained-frame-codec.ts'
import type { EntrySource } from '../entry-frames.ts'
import type { RetainedLinks } from '../retained-links.ts'
import type { RetainedPlacement } from '../retained-placement.ts'
import type { RetainedSync } from '../retained-sync.ts'
import type { ForwardBarrier } from './forward-barrier.ts'

/** The retained messages that this member stores itself. */
interface OwnMessages extends RetainedReplica, RetainedUsage {
  /** Returns false if scans have used up this event loop turn, and then calls `resume` in a later one. */
  readonly budget: { take(resume: () => void): boolean }
  readonly limits: RetainedReplica['limits'] & LimitUsage & { readonly absentBytes: number }
  cursor(filter: string): RetainedCursor
  entries(): Iterator<RetainedEntry | undefined>
  isCurrent(entry: RetainedEntry): boolean
  applyForwarded(entry: RetainedEntry, links: Pick<RetainedSync, 'hasHad'>): boolean
  ignoreIfStale(entry: RetainedEntry): boolean
  complete(topic: string, done: (whole: Publication | undefined) => void, isBulk: boolean): void
}

export interface SharingContext extends EntrySource, ClockAndLogger {
  readonly replica: OwnMessages
  readonly placement: Pick<RetainedPlacement, 'isLarge' | 'fetch'>
  readonly sync: RetainedSync
  readonly transport: PeerTransport
  readonly links: RetainedLinks
  readonly barrier: ForwardBarrier
  readonly role: () => RetainedRole | undefined
  /** See `TopicTable`. */
  readonly secret: number
  readonly journal: Pick<SessionJournal, 'appended' | 'committed' | 'onCommitted' | 'isBacklogged'>
  /** Returns the other members that have announced a matching subscription. */
  readonly interestedIn: (publication: Publication) => readonly NodeId[]
  readonly hasSubscriber: (topic: string) => boolean
  readonly deliverLate: (entry: RetainedEntry, source: LateSource) => void
}

export type FrameOf<Type> = Extract<SharingFrame, { type: Type }>

export const NO_SUMMARY: IndexSummary = { second: 0, checksums: new Uint32Array() }
/** The interval of pings, clock readings and role decisions. */
export const SHARING_TICK_MS = 1000
/** A frame takes no more entries once it has this size. */
export const FRAME_BYTES = 64 * 1024
