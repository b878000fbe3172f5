/**
 * Pure functions for the position layout of a migrated session. For each previous owner, in order: the messages queued
 * when the session left, those that reached that owner later, a gap, and the direct messages to the next owner. When a
 * node with pending forwards for a previous owner returns, another gap is reserved for them, ahead of all later
 * messages.
 *
 * Invariant: all messages of one owner precede the direct messages to the next.
 */
import { compareTokens } from '../../core/ids.ts'
import type { StagedOrigin, TailMark } from '../../core/ports/storage/session-journal.ts'

type Tails = readonly TailMark[]

/** Positions left free for a tail: more than can arrive while routes change. */
const GAP = 2 ** 26

export function markOf(tails: Tails, { nodeId, token }: StagedOrigin): TailMark | undefined {
  return tails.find(mark => mark.from === nodeId && compareTokens(mark.token, token) === 0)
}

/** Returns the first position for direct messages to the next owner. */
export function directFrom(mark: TailMark): number {
  return tailFrom(mark) + GAP
}

/**
 * Returns a position beyond every message of the mark's tail. It adds only half the gap, because the mark of an older
 * release advances as its tail arrives.
 */
export function positionAfterTail(mark: TailMark): number {
  return tailFrom(mark) + GAP / 2
}

/**
 * Returns the position from which messages are held, for the first awaited owner or for forwards from returning nodes.
 */
export function heldFrom(tails: Tails): number {
  const awaited = tails.find(({ isPassed }) => isPassed !== true)
  return Math.min(awaited === undefined ? Infinity : positionAfterTail(awaited), endOfGap(heldAt(tails)))
}

/** True if the previous owner has sent its backlog, and delivery waits only for other nodes' pending forwards to it. */
export function awaitsPendingForwards({ isPassed, owing, heldAt: gap }: TailMark): boolean {
  return gap !== undefined || (isPassed !== true && owing !== undefined)
}

/** Returns the start of the first gap reserved for forwards from returning nodes, or Infinity. */
export function heldAt(tails: Tails): number {
  return Math.min(...tails.map(mark => mark.heldAt ?? Infinity))
}

/** Returns the end of the gap that starts at `position`. */
export function endOfGap(position: number): number {
  return position + GAP
}

/** Returns the mark with all waits ended, both for its previous owner and for pending forwards to that owner. */
export function withoutWaits({ owing: _owing, heldAt: _heldAt, ...mark }: TailMark): TailMark {
  return { ...mark, isPassed: true }
}

/** Returns the next expected position if the rest of a long queue is awaited from a previous owner, else undefined. */
export function awaitedBacklogPosition(tails: Tails): number | undefined {
  return tails.find(({ position, restTo = 0, isPassed }) => position < restTo && isPassed !== true)?.position
}

/** Returns the first position of the messages that reached the previous owner after the session had left. */
function tailFrom({ position, restTo = position }: TailMark): number {
  return restTo
}
