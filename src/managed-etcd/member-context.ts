import type { EtcdAdmin } from '../../coordination/etcd/etcd-admin.ts'
import type { CoordinationKeys } from '../../coordination/records/keys.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Voter } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import type { MemberDirectory } from './member-directory.ts'

/** The dependencies of the components that run a voter's etcd member. */
export interface MemberContext {
  readonly etcd: NodeConfig['coordination']['etcd']
  readonly keys: CoordinationKeys
  readonly self: Voter
  readonly directory: MemberDirectory
  readonly admin: EtcdAdmin
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  /** Aborted when the supervisor stops. */
  readonly signal: AbortSignal
}
