/**
 * The position layout of a migrated session. For each previous owner, in order: the messages queued
 * when the session left, a gap, those that reached that owner later, a gap, and those routed directly to the next owner. When a
 * node with pending forwards for a previous owner returns, another gap is reserved for those forwards, ahead of all later
 * messages. If it has some for several owners, each gets a gap, in their order.
 *
 * A backlog keeps its positions on every owner, so several owners can each hold parts of it. Delivery stops at the lowest position that one
 * of them has yet to send.
 *
 * Invariant: the positions of one owner's messages precede those of the messages routed directly to the next. A message that arrives after
 * delivery has passed its position gets a later one (`Session.addTail`).
 */
import { compareTokens } from '../../../core/ids.ts'
import type { StagedOrigin, TailMark } from '../../../core/ports/storage/session-journal.ts'
import type { DeliveryQueue } from '../session/delivery-queue.ts'

type Tails = readonly TailMark[]

/**
 * Queue positions reserved for a migration tail: more than the messages that can arrive while routes change. Positions suffice for 2^26
 * migrations.
 */
const GAP = 2 ** 26

export function markOf(tails: Tails, { nodeId, token }: StagedOrigin): TailMark | undefined {
  return tails.find(mark => mark.from === nodeId && compareTokens(mark.token, token) === 0)
}

/** Returns the first queue position for messages routed directly to the owner that succeeded `mark.from`. */
export function directFrom(mark: TailMark): number {
  return tailFrom(mark) + GAP
}

/**
 * Returns a queue position after a migration tail and before the messages routed directly to the next owner. Half of `GAP` is left as a
 * margin, because for a `TailMark` without `restTo` (from an early build) the result grows as the tail arrives.
 */
function positionAfterTail(mark: TailMark): number {
  return tailFrom(mark) + GAP / 2
}

/**
 * Returns the queue position from which messages are held back, because a previous owner's tail or a returning node's
 * pending forwards must come first. Returns Infinity if nothing is awaited.
 */
export function heldFrom(tails: Tails): number {
  const awaited = tails.find(({ isPassed }) => isPassed !== true)
  const afterTail = awaited === undefined ? Infinity : positionAfterTail(awaited)
  return Math.min(afterTail, endOfGap(heldAt(tails)), awaitedBacklogPosition(tails) ?? Infinity)
}

/** True if the previous owner may have further messages that were queued before the session left it. */
export function hasBacklog({ position, restTo = 0 }: TailMark): boolean {
  return position < restTo
}

/** True if newer messages are held for the previous owner's backlog. */
export function awaitsBacklog(mark: TailMark): boolean {
  return hasBacklog(mark) && mark.isPassed !== true
}

/** Returns the lowest position that an awaited backlog has yet to fill, or undefined if none is awaited. */
export function awaitedBacklogPosition(tails: Tails): number | undefined {
  const positions = tails.filter(awaitsBacklog).map(({ position }) => position)
  return positions.length === 0 ? undefined : Math.min(...positions)
}

/** True if newer messages are held for this tail. */
export function isAwaited({ isPassed, heldAt: gap }: TailMark): boolean {
  return isPassed !== true || gap !== undefined
}

/** True if the previous owner has sent its backlog, and delivery waits only for other nodes' pending forwards to it. */
export function awaitsPendingForwards({ isPassed, unflushedNodes, heldAt: gap }: TailMark): boolean {
  return gap !== undefined || (isPassed !== true && unflushedNodes !== undefined)
}

/**
 * Returns the tails whose owners may give up their routes. An owner keeps them until all later owners have caught up: a node may learn a
 * later owner's routes only after the handover, and that tail would then lack the node's first messages (PROTOCOL 5.4).
 */
export function releasableTails(tails: Tails): Tails {
  const behind = tails.findLastIndex(mark => mark.isPassed !== true && mark.unflushedNodes === undefined)
  return behind > 0 ? tails.slice(behind) : tails
}

/** Returns the tails whose gaps lie behind the open tail of a later owner, so that its messages can overtake those in the gap. */
export function overtakableTails(tails: Tails): Tails {
  const lastOpen = tails.findLastIndex(mark => mark.isPassed !== true && mark.heldAt === undefined)
  return tails.filter((mark, index) => index < lastOpen && mark.heldAt !== undefined)
}

/** Returns the first queue position reserved for the pending forwards of a returning node, or Infinity. */
function heldAt(tails: Tails): number {
  return Math.min(...tails.map(mark => mark.heldAt ?? Infinity))
}

/** Returns the start of the first reserved range that may take late messages of this tail, or Infinity. Earlier owners' ranges may not. */
export function gapFor(tails: Tails, mark: TailMark | undefined): number {
  return heldAt(tails.slice(mark === undefined ? 0 : Math.max(0, tails.indexOf(mark))))
}

/**
 * Like `gapFor`, for the messages that this node still had for a session that has returned to it; `own` is not in `tails`. Each later owner
 * left a gap before its tail, and the first that delivery has not passed is used. The end of the queue may lie within such a tail, whose
 * next messages would then find their positions taken and be overtaken by the rest.
 */
export function gapAfterReturn(tails: Tails, own: TailMark, queue: DeliveryQueue): number {
  const next = tails.find(({ restTo = 0 }) => restTo > Math.max(own.position, queue.unsentFrom))
  return Math.min(heldAt(tails), (next?.restTo ?? Infinity) - GAP)
}

/**
 * Closes the queue positions reserved for migration tails, stopping at the first tail that is still awaited there, so that late
 * messages of the closed tails are not inserted ahead of newer ones. The positions of an awaited backlog stay open.
 */
export function closeFinishedTails(queue: DeliveryQueue, tails: Tails): void {
  const awaited = tails.findIndex(mark => mark.isPassed !== true && mark.heldAt === undefined)
  const last = (awaited < 0 ? tails : tails.slice(0, awaited)).at(-1)
  const openFrom = awaitedBacklogPosition(tails) ?? Infinity
  if (last !== undefined) queue.pass(Math.min(positionAfterTail(last), openFrom - 1))
}

/** Returns the end of the reserved range of queue positions that starts at `position`. */
export function endOfGap(position: number): number {
  return position + GAP
}

/** Returns a copy of the `TailMark` that no longer delays delivery, either for the previous owner or for pending forwards to it. */
export function withoutWaits({
  unflushedNodes: _unflushedNodes,
  heldAt: _heldAt,
  ...mark
}: TailMark): TailMark {
  return { ...mark, isPassed: true }
}

/** Returns the first position of messages that reached the previous owner after the session left; without `restTo`, the next due. */
function tailFrom({ position, restTo = position }: TailMark): number {
  return restTo
}
