/**
 * Read-only view of the cluster's members: one key per live incarnation, deleted when its lease ends.
 *
 * During a store outage the last known members stay. An incarnation for which `staysWithoutKey` holds stays without
 * its key until `dropLapsed`. Invariants: only the newest incarnation of a node is listed, and the listener is notified
 * of every change except load updates, which are frequent and serve only status reports.
 */
import { isSupportedRelease } from '../../core/capabilities.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type {
  CoordinationEntry,
  CoordinationEvent,
  CoordinationWatch,
} from '../../core/ports/coordination-store.ts'
import type { Member } from '../../core/ports/membership.ts'
import { decodeMember } from '../records/member-record.ts'
import { describeRefused } from './unsupported-members.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface MembershipListener {
  onChanged(): void
  /** Called for each member key deletion that the watch delivers, and for this node's key if a watch reset finds it missing. */
  onKeyAbsent(key: string, revision: number): void
  /** Called whenever the key of a member that is not pending is read or written, with the key's mod revision. */
  onRegistered(member: Member, revision: number): void
  /** True if that incarnation is probably still running, although its key is gone (PROTOCOL 3.6, 3.13). */
  staysWithoutKey(nodeId: NodeId, incarnation: Incarnation): boolean
}

type MembershipContext = Pick<CoordinationContext, 'store' | 'keys' | 'logger'>

export class Membership {
  /** Store revision up to which all joins have been seen. */
  seenUpTo = 0
  /**
   * Store revision of the latest join: the last write that made a key a member's, or at a watch reset the last write of any.
   * Another node has caught up with these joins once its `seenUpTo` reaches this revision.
   */
  lastJoinAt = 0
  /** Increases whenever an incarnation may have come and gone without being listed: at a watch reset, or within one batch of events. */
  gaps = 0
  readonly #context: MembershipContext
  readonly #listener: MembershipListener
  #members = new Map<string, Member>()
  /** Members whose key is gone but that stay, by member key. */
  readonly #kept = new Map<string, Member>()
  /** Caches `list()` and `withPending()`. */
  #sorted: { readonly joined: readonly Member[]; readonly all: readonly Member[] } | undefined
  #watch: CoordinationWatch | undefined

  constructor(context: MembershipContext, listener: MembershipListener) {
    this.#context = context
    this.#listener = listener
  }

  /** Resolves once the members are loaded. `ownKey` is this node's member key, whose absence is reported. */
  start(ownKey: string): Promise<void> {
    return new Promise(resolve => {
      this.#watch = this.#context.store.watch(this.#context.keys.members, {
        onReset: (entries, revision) => {
          this.seenUpTo = revision
          this.#reset(entries)
          if (!this.#members.has(ownKey)) this.#listener.onKeyAbsent(ownKey, revision)
          resolve()
        },
        onEvents: (events, revision) => {
          this.seenUpTo = revision
          this.#apply(events)
        },
      })
    })
  }

  /** Live members sorted by node id, except the refused and the pending ones. */
  list(): readonly Member[] {
    return this.#lists().joined
  }

  /** Like `list`, with the pending members (PROTOCOL 2.5). */
  withPending(): readonly Member[] {
    return this.#lists().all
  }

  #lists(): { readonly joined: readonly Member[]; readonly all: readonly Member[] } {
    if (this.#sorted !== undefined) return this.#sorted
    const newest = new Map<NodeId, Member>()
    for (const member of [...this.#kept.values(), ...this.#members.values()]) {
      const other = newest.get(member.nodeId)
      if (other === undefined || other.incarnation < member.incarnation) newest.set(member.nodeId, member)
    }
    const all = [...newest.values()].filter(isSupportedRelease).sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
    this.#sorted = { all, joined: all.filter(({ isPending }) => isPending !== true) }
    return this.#sorted
  }

  /** Registered members of an unsupported release. They get no link, so they cannot become ready or host a replica. */
  refused(): readonly Member[] {
    return [...this.#members.values()].filter(member => !isSupportedRelease(member))
  }

  /** Removes the unregistered members for which `staysWithoutKey` has become false. */
  dropLapsed(): void {
    let hasDropped = false
    for (const [key, { nodeId, incarnation }] of this.#kept) {
      if (!this.#listener.staysWithoutKey(nodeId, incarnation)) hasDropped = this.#kept.delete(key)
    }
    if (!hasDropped) return
    this.#sorted = undefined
    this.#listener.onChanged()
  }

  isLive(nodeId: NodeId, incarnation: Incarnation): boolean {
    const key = this.#context.keys.member(nodeId, incarnation)
    return this.#members.has(key) || this.#kept.has(key)
  }

  /** False for a member whose key is gone, and that stays only because it is still running. */
  isRegistered({ nodeId, incarnation }: Member): boolean {
    return this.#members.has(this.#context.keys.member(nodeId, incarnation))
  }

  close(): void {
    this.#watch?.close()
  }

  #reset(entries: readonly CoordinationEntry[]): void {
    const before = this.#members
    this.#members = new Map()
    this.lastJoinAt = 0
    this.gaps++
    for (const entry of entries) this.#put(entry)
    for (const [key, member] of before) if (!this.#members.has(key)) this.#keep(key, member)
    this.#sorted = undefined
    this.#listener.onChanged()
  }

  #apply(events: readonly CoordinationEvent[]): void {
    if (events.some(event => event.type === 'delete' && !this.#members.has(event.key))) this.gaps++
    let hasChanged = false
    for (const event of events) {
      const isOther = event.type === 'put' ? this.#put(event.entry) : this.#remove(event.key)
      hasChanged ||= isOther
    }
    if (hasChanged) this.#listener.onChanged()
    for (const event of events) {
      if (event.type === 'delete') this.#listener.onKeyAbsent(event.key, event.revision)
    }
  }

  #remove(key: string): boolean {
    const member = this.#members.get(key)
    if (member === undefined) return false
    this.#members.delete(key)
    this.#keep(key, member)
    this.#sorted = undefined
    return true
  }

  #keep(key: string, member: Member): void {
    if (this.#listener.staysWithoutKey(member.nodeId, member.incarnation)) this.#kept.set(key, member)
  }

  /** Caches a member key. Returns true if anything other than the member's load changed. */
  #put({ key, value, modRevision }: CoordinationEntry): boolean {
    const name = this.#context.keys.parseMember(key)
    const member = name && decodeMember(name.nodeId, name.incarnation, value)
    if (member === undefined) {
      this.#context.logger.warn('ignoring a member key in an unrecognized format', {
        event: 'coordination.member-key-invalid',
        key,
      })
      return false
    }
    const before = this.#members.get(key)
    if (before === undefined || before.isPending !== member.isPending)
      this.lastJoinAt = Math.max(this.lastJoinAt, modRevision)
    if (before === undefined && !isSupportedRelease(member))
      this.#context.logger.error(describeRefused([member]), { event: 'member.refused', peer: member.nodeId })
    this.#members.set(key, member)
    this.#kept.delete(key)
    this.#sorted = undefined
    if (member.isPending !== true) this.#listener.onRegistered(member, modRevision)
    return before === undefined || withoutLoad(before) !== withoutLoad(member)
  }
}

/** Serializes a member without its load, for comparison. `decodeMember` fixes the field order. */
function withoutLoad(member: Member): string {
  return JSON.stringify({ ...member, load: undefined })
}
