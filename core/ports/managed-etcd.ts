/** One member of a managed etcd, or a configured voter that is not a member. */
export interface EtcdMemberStatus {
  readonly nodeId: string
  readonly url: string
  readonly state:
    'leader' | 'follower' | 'learner' | 'unreachable' | 'no-quorum' | 'not-joined' | 'other-cluster'
  /** Hexadecimal, as in etcd's log. */
  readonly memberId?: string | undefined
  readonly version?: string | undefined
  readonly sizeBytes?: number | undefined
  readonly sizeInUseBytes?: number | undefined
}

/** The state of a managed etcd as seen from one node. Both lists are empty if etcd is not managed. */
export interface ManagedEtcdStatus {
  readonly members: readonly EtcdMemberStatus[]
  /** Each names a problem and its remedy. */
  readonly warnings: readonly string[]
}

/** The default directory of a voter's etcd member, inside `node.dataDir`. */
export const MANAGED_ETCD_DIR = 'etcd'
