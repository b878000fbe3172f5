import type { EtcdAdmin } from '../../coordination/etcd/etcd-admin.ts'
import type { CoordinationKeys } from '../../coordination/records/keys.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Voter } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import type { MemberDirectory } from './member-directory.ts'

/** The dependencies of the components that run a voter's etcd member. */
export interface MemberContext extends BasePorts {
  readonly etcd: NodeConfig['coordination']['etcd']
  readonly keys: CoordinationKeys
  readonly self: Voter
  readonly directory: MemberDirectory
  readonly admin: EtcdAdmin
  /** Aborted when the supervisor stops. */
  readonly signal: AbortSignal
}
