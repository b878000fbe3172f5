/** Lets a shared subscription learn that a member may have gained queue space, without asking each member for each message. */

/** The changes of a worker's watched queues. */
export interface RoomChanges<Member> {
  /** The argument for a later call of `since`. */
  readonly version: number
  /** Returns the watched members whose queues have changed since `version`; undefined if any member may have gained space. */
  since(version: number): readonly Member[] | undefined
}

export interface RoomWatch<Member> {
  /** The member has no space for a message with more `queuedBytes` than this, until `changes` reports it. That ends the watch. */
  readonly roomBytes: number
  readonly changes: RoomChanges<Member>
}
