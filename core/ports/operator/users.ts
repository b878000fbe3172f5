/** Administration of the directory. Every method may fail with a `DirectoryRefusal`, and writes also as `Directory.write` does. */
import type { Directory, DirectoryHead, RecordKind, RoleRecord, UserRecord } from '../directory.ts'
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

/** A message from the member that handles an admin request to all members. An empty one only asks for their sequence numbers. */
export interface DirectoryNotice {
  readonly head?: DirectoryHead | undefined
  /** A user to reread from PostgreSQL. */
  readonly refresh?: string
}

export interface MemberSequence {
  readonly nodeId: string
  /** The latest change that the member has applied; null if it did not respond. */
  readonly sequence: number | null
}

/** Something that names a user, role or tenant, and that the deletion of that record leaves in place. */
export interface NameReference {
  readonly description: string
  /** True if it would let the deleted user log in, or give access to the next tenant of the name. */
  readonly blocksDeletion: boolean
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
  /** Searches the cluster's settings, and the files and configuration of this node. */
  referencesTo(kind: RecordKind, name: string): Promise<NameReference[]>
  /** True with `auth.postgres`. */
  readonly hasPostgres: boolean
  /** Sends the notice to all members, and waits for a limited time until they have put it into effect. */
  notify(notice: DirectoryNotice): Promise<MemberSequence[]>
  /** Returns the members that serve clients, with each worker separately. */
  memberIds(): readonly string[]
}
