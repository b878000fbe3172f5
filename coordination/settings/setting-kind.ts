import type { StorePage } from '../../core/ports/storage/store.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { CoordinationKeys } from '../records/keys.ts'

/** A kind of cluster-wide setting, as backup, restore, migration and the forced recovery of etcd see it. */
export interface SettingKind {
  /** Stored by a forced recovery, so it must not change. */
  readonly name: string
  /** Ends with `/` if each record's name follows. Otherwise it is the key of the only record, whose name is empty. */
  prefix(keys: CoordinationKeys): string
  /** The import policy. Without one, a record is written only if the store lacks it. */
  merge?(
    imported: Uint8Array,
    stored: Uint8Array | undefined,
    name: string,
  ): { write?: Uint8Array; conflict?: string }
  /** True if a forced recovery must use `merge` too, instead of copying the records. */
  readonly isAlwaysMerged?: boolean
  /** Set if the records are valid only together. They are imported only into a store without `head`, the key that identifies them all. */
  readonly whole?: {
    head(keys: CoordinationKeys): string
    replace(
      context: Pick<CoordinationContext, 'store' | 'keys'>,
      settings: StorePage,
      headRevision: number,
    ): Promise<void>
  }
}

/** A kind that nodes cache with a `SettingFollower`. */
export interface FollowedKind<Value> extends SettingKind {
  encode(value: Value): Uint8Array
  /** Returns undefined for a record that is to be ignored. */
  decode(bytes: Uint8Array, name: string): Value | undefined
  /** True if `cached` should be written back to a store that has lost data and now has `stored`. */
  supersedes(cached: Value, stored: Value | undefined, wallMs: number): boolean
  /**
   * True if every change, including a deletion, writes a later version, so that `supersedes` proves a loss. Otherwise only a new epoch
   * tells a loss from a change that this node has missed.
   */
  readonly isVersioned: boolean
}

/** Returns undefined if the key is not a record under that `SettingKind.prefix`. */
export function recordName(prefix: string, key: string): string | undefined {
  return (prefix.endsWith('/') ? key.startsWith(prefix) : key === prefix)
    ? key.slice(prefix.length)
    : undefined
}
