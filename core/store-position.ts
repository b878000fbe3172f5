import type { Incarnation } from './ids.ts'

/** How far a node's disk or replica has come: it has the writes of that incarnation up to this sequence number. */
export interface StorePosition {
  readonly incarnation: Incarnation
  readonly number: number
}

/** The position at which a node's own store was found at startup. */
export interface DiskPosition extends StorePosition {
  /** True if the incarnation closed the store, and so wrote nothing later. */
  readonly isClosed: boolean
}

/** Writes that a node may have lost: incarnation `resumedBy` started from this position, and no replica confirmed it (PROTOCOL 16.15). */
export interface HistoryGap extends StorePosition {
  /** Absent until the incarnation is allocated, and so in that incarnation's own member record. */
  readonly resumedBy?: Incarnation
}

export function isAhead(position: StorePosition, other: StorePosition): boolean {
  if (position.incarnation !== other.incarnation) return position.incarnation > other.incarnation
  return position.number > other.number
}

/** True if a replica at this position has writes that its running owner lacks. */
export function holdsLostWrites(
  replica: StorePosition,
  owner: { readonly incarnation: Incarnation; readonly gaps?: readonly HistoryGap[] | undefined },
): boolean {
  const { incarnation, gaps = [] } = owner
  return gaps.some(gap => isAhead(replica, gap) && replica.incarnation < (gap.resumedBy ?? incarnation))
}

export function isStorePosition(value: unknown): value is StorePosition {
  const { incarnation, number } = (value ?? {}) as Partial<StorePosition>
  return Number.isSafeInteger(incarnation) && Number.isSafeInteger(number)
}
