/**
 * Keeps this node's coverage from including a time for which another member may hold messages that have not arrived (PROTOCOL 10.2).
 *
 * An open stream of batches is complete up to its *watermark*, the time in its last batch. If its link is lost, each missing message that
 * was acknowledged is also on one other member. The stream therefore counts as complete once this node has compared with all that can
 * have one, or with its sender. A member whose machine has rebooted meanwhile does not count, because it may have lost its latest writes.
 * A link that is lost without an open stream is treated alike. Its watermark is the time when the peer was last heard.
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { machineOf, type Member } from '../../core/ports/membership.ts'
import type { OwnCoverage } from '../../core/ports/retained.ts'
import { STAMP_AHEAD_MS_MAX } from '../../core/hybrid-clock.ts'

interface OpenStream {
  readonly watermarkMs: number
  /** The members at the time of the last batch. */
  readonly members: readonly Member[]
}

interface LostStream {
  readonly incarnation: Incarnation
  /** Undefined if this node does not compare with the sender. After a restart without a reboot, the sender still has its messages. */
  readonly sender: Member | undefined
  readonly watermarkMs: number
  /** The latest stamp time that a lost message can have. */
  readonly endMs: number
  /** The members that can have the second copy of a lost message. */
  readonly backups: readonly Member[]
  uncompared: readonly Member[]
  /** A comparison counts only if it reaches this wall clock time. */
  dueMs: number
  /** Monotonic time after which the coverage continues with a gap. */
  readonly deadlineMs: number
}

export class BatchWatermarks {
  readonly #coverage: OwnCoverage
  readonly #clock: Clock
  readonly #repairMs: number
  readonly #open = new Map<NodeId, OpenStream>()
  readonly #lost = new Set<LostStream>()
  /** The linked peers that are stopping and have sent everything. */
  readonly #finished = new Set<NodeId>()
  #members: readonly Member[] = []
  #all: readonly Member[] = []

  /** `repairMs` is the time allowed for the comparisons that follow the loss of a stream. */
  constructor(coverage: OwnCoverage, clock: Clock, repairMs: number) {
    this.#coverage = coverage
    this.#clock = clock
    this.#repairMs = repairMs
  }

  /** Replaces the peers (excluding this node). Of `all`, it compares with `members`. */
  setMembers(members: readonly Member[], all: readonly Member[]): void {
    this.#members = members.filter(
      ({ state, promotedReplica }) => state !== 'joining' && promotedReplica === undefined,
    )
    this.#all = all
    this.#replaceReaders()
  }

  /** Call after the entries of a batch were applied. */
  received(from: NodeId, watermarkMs: number, isLast: boolean, isEmpty: boolean): void {
    if (isLast && isEmpty && !this.#open.has(from)) this.#finished.add(from)
    if (isLast) this.#open.delete(from)
    else this.#open.set(from, { watermarkMs, members: this.#members })
    this.update()
  }

  linkDown({ nodeId: from, incarnation }: Pick<Member, 'nodeId' | 'incarnation'>, silentMs: number): void {
    const nowMs = this.#clock.wallNow()
    // A message that was sent after the last input can have an earlier stamp, because of clock skew and time in transit.
    const heardMs = Math.floor(nowMs - silentMs) - STAMP_AHEAD_MS_MAX
    const { watermarkMs, members } = this.#open.get(from) ?? { watermarkMs: heardMs, members: this.#members }
    this.#open.delete(from)
    const isFinished = this.#finished.delete(from)
    this.#coverage.interruptAt(isFinished ? nowMs : Math.max(watermarkMs, heardMs) - 1)
    const all = [...members, ...this.#members]
    const sender = all.find(member => member.incarnation === incarnation)
    const machine = machineOf(sender ?? this.#all.find(({ nodeId }) => nodeId === from) ?? { nodeId: from })
    const isElsewhere = (member: Member): boolean => machineOf(member) !== machine
    // A message has its second copy on the sender's machine only if there is no other (see `backupCandidates`).
    const isBackupElsewhere = members.some(member => isElsewhere(member) && member.health === undefined)
    const backups = all.filter(
      member => member.nodeId !== from && (!isBackupElsewhere || isElsewhere(member)),
    )
    const endMs = nowMs + STAMP_AHEAD_MS_MAX
    const deadlineMs = this.#clock.now() + this.#repairMs
    if (!isFinished)
      this.#lost.add({
        incarnation,
        sender,
        watermarkMs,
        endMs,
        backups,
        uncompared: backups,
        dueMs: endMs,
        deadlineMs,
      })
    this.#replaceReaders()
    this.update()
  }

  /** A worker that has become a reader compares no more. Its first worker has its messages by now, but may have lacked them earlier. */
  #replaceReaders(): void {
    const isReader = (member: Member): boolean =>
      this.#all.find(({ incarnation }) => incarnation === member.incarnation)?.retainedRole === 'reader'
    for (const stream of this.#lost) {
      const machines = stream.uncompared.filter(isReader).map(machineOf)
      if (machines.length === 0) continue
      const firstWorkers = stream.backups.filter(({ nodeId }) => machines.includes(nodeId))
      stream.uncompared = [...stream.uncompared.filter(member => !isReader(member)), ...firstWorkers]
      stream.dueMs = Math.max(stream.dueMs, this.#clock.wallNow())
    }
  }

  /** Records that this node has all of the peer's messages that are stamped before `untilMs`. */
  compared({ nodeId, incarnation, lockId }: Member, untilMs: number): void {
    const isOther = (member: Member): boolean => member.nodeId !== nodeId || member.lockId !== lockId
    for (const stream of this.#lost) {
      if (stream.dueMs > untilMs) continue
      const isSender =
        stream.incarnation === incarnation || (stream.sender !== undefined && !isOther(stream.sender))
      stream.uncompared = isSender ? [] : stream.uncompared.filter(isOther)
    }
    if (this.#lost.size > 0) this.update()
  }

  /** Call at least once per digest interval. */
  update(): void {
    for (const stream of this.#lost) {
      const isRepaired = stream.uncompared.length === 0
      if (!isRepaired && this.#clock.now() < stream.deadlineMs) continue
      if (!isRepaired) this.#coverage.skipTo(stream.endMs)
      this.#lost.delete(stream)
    }
    const streams = [...this.#open.values(), ...this.#lost]
    this.#coverage.limitTo(Math.min(...streams.map(({ watermarkMs }) => watermarkMs)) - 1)
  }
}
