/** Administration of the directory. Every method may fail with a `DirectoryRefusal`, and writes also as `Directory.write` does. */
import type { Directory, RoleRecord, UserRecord } from '../directory.ts'
import type { RecordEditor, Written } from './record-editor.ts'
import type { TenantControl } from './tenant-control.ts'

export interface UserInput extends UserRecord {
  readonly password?: string | undefined
  /** Replaces the password with a random secret, which the write returns. */
  readonly generate?: boolean | undefined
}

export interface NamedUser extends UserRecord {
  readonly name: string
}

export interface UserControl {
  readonly directory: Directory
  /** The value of `auth.directory` on this node. */
  readonly isEnabled: boolean
  readonly users: RecordEditor<UserInput> & {
    /** Validates all users, then writes them in several transactions. Existing names are skipped unless `overwrite` is set. */
    putAll(users: readonly NamedUser[], overwrite: boolean): Promise<Written & { readonly written: number }>
  }
  readonly roles: RecordEditor<RoleRecord>
  readonly tenants: TenantControl
  /** Present with `auth.postgres`. Rereads the user's row on this member, and resolves when it is in effect. */
  readonly refresh: ((name: string) => Promise<void>) | undefined
  /** Returns the members that serve clients, with each worker separately. */
  memberIds(): readonly string[]
}
