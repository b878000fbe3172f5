/**
 * The directory: named records, such as users and roles, that live in the coordination store and that every member caches in full.
 *
 * Storage, repair and backup treat all kinds alike. A new kind needs an entry in `DirectoryRecords` and in `directoryLimits.records`.
 */
import type { TenantRecord } from './tenants.ts'

export interface UserRecord {
  /** Absent if another source authenticates the user. */
  readonly passwordHash?: string | undefined
  readonly roles?: readonly string[] | undefined
  /** Rules in the format of src/auth/client-acl.ts. */
  readonly acl?: readonly unknown[] | undefined
  /** Patterns of the client ids that the user may use. Absent or empty allows all. */
  readonly clientIds?: readonly string[] | undefined
  readonly superuser?: boolean | undefined
  readonly disabled?: boolean | undefined
}

export interface RoleRecord {
  readonly acl: readonly unknown[]
}

export interface DirectoryRecords {
  readonly users: UserRecord
  readonly roles: RoleRecord
  readonly tenants: TenantRecord
  /** The latest completed deletions, for nodes that return with older data. The time is from the leader's wall clock. */
  readonly deletedTenants: { readonly deletedAtMs: number }
}

export type RecordKind = keyof DirectoryRecords

/** `revision` is the sequence number of the write that last changed the record. */
export type StoredRecord<Kind extends RecordKind> = DirectoryRecords[Kind] & {
  readonly revision: number
  /** The writer's wall clock at the creation. It tells apart the holders of one name. Absent if release 0.3.0 wrote the record. */
  readonly createdAtMs?: number | undefined
}

export const directoryLimits = {
  records: { users: 100_000, roles: 1000, tenants: 1000, deletedTenants: 10_000 } satisfies Record<
    RecordKind,
    number
  >,
  nameBytes: 256,
  recordBytes: 16 * 1024,
  totalBytes: 32 * 1024 * 1024,
  /** One write is one transaction, and its changes must fit in one value of the coordination store. */
  writeRecords: 100,
  writeBytes: 56 * 1024,
  /** Users in one admin request or response. */
  requestRecords: 1000,
} as const

export interface DirectoryChange {
  readonly kind: RecordKind
  readonly name: string
  /** Absent for a deletion. */
  readonly record?: DirectoryRecords[RecordKind] | undefined
}

/** The latest write. Members follow the directory by applying each head to their caches. */
export interface DirectoryHead {
  /** Random, and constant for the lifetime of the directory. */
  readonly id: string
  readonly sequence: number
  /** Random per write, because a store that was rolled back may reuse a sequence number. */
  readonly nonce: string
  /** The nonce of the previous write; empty for the first. */
  readonly parent: string
  readonly changes: readonly DirectoryChange[]
}

export interface DirectoryEvent {
  readonly kind: RecordKind
  readonly name: string
  /** True only if this member saw the deletion itself. A record that is merely missing after a full read counts as changed. */
  readonly isDeleted: boolean
}

/** Resolves when the events are in effect. Never rejects. */
export type DirectoryListener = (events: readonly DirectoryEvent[]) => Promise<void>

/** This member's cache. Reads make no store request, and keep working while the store is unreachable. */
export interface DirectoryReader {
  /** Undefined while the directory has never been written. */
  readonly head: DirectoryHead | undefined
  readonly sequence: number
  get<Kind extends RecordKind>(kind: Kind, name: string): StoredRecord<Kind> | undefined
  /** Returns the names in ascending order. */
  names(kind: RecordKind): readonly string[]
  /** Throws a `DirectoryRefusal` if the changes would exceed a limit. */
  assertFits(changes: readonly DirectoryChange[]): void
  /** Calls `listener` after each change to the cache. */
  watch(listener: DirectoryListener): void
}

export interface Directory {
  readonly cache: DirectoryReader
  /**
   * Atomically writes the changes that `plan` returns, and resolves with the head; undefined if nothing was ever written. `plan` sees an
   * up-to-date cache, and runs again after a concurrent write. Rejects with the error of `plan`, with a `DirectoryRefusal`, or with
   * COORDINATION_UNAVAILABLE, in which case the write may have been applied.
   */
  write(plan: () => readonly DirectoryChange[]): Promise<DirectoryHead | undefined>
  /** Takes a head from the member that wrote it. Resolves when that write is in effect here, and rejects if the cache cannot catch up. */
  receive(head: DirectoryHead): Promise<void>
}

/** A request that was refused without changing the directory. */
export class DirectoryRefusal extends Error {
  readonly reason: 'invalid' | 'unknown' | 'conflict' | 'full' | 'unsupported'

  constructor(reason: DirectoryRefusal['reason'], message: string) {
    super(message)
    this.reason = reason
  }
}

export function directoryFull(limit: string): DirectoryRefusal {
  return new DirectoryRefusal(
    'full',
    `the directory holds at most ${limit}; delete some records, or keep the users in PostgreSQL (auth.postgres)`,
  )
}
