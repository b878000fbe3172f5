import { isNodeId, type ClientId, type Incarnation, type NodeId } from '../../core/ids.ts'

/** Session records are spread over this many buckets, each small enough to read in full. */
export const SESSION_BUCKETS = 4096

/**
 * Builds this cluster's keys and key prefixes in the coordination store (PROTOCOL 2). All start with `/grapevine/<cluster>/`. A
 * client id is always the last part of its key and may contain any character.
 */
export function coordinationKeys(cluster: string) {
  const root = `/grapevine/${cluster}/`
  const keys = {
    members: `${root}members/`,
    /** Prefix of the incarnation keys, one for every node that has joined and is not a former member. */
    incarnations: `${root}incarnations/`,
    /** The key that names the leader. It is attached to the leader's lease. */
    leader: `${root}leader`,
    /** The store epoch: an integer ≥ 1 that increases when the store was restored or emptied. */
    epoch: `${root}settings/epoch`,
    wills: `${root}wills/`,
    /** Prefix of the death records of incarnations: JSON {"atMs": wall time, "drained": boolean}. */
    deathRecords: `${root}dead/`,
    /** Prefix of the wills a leader is publishing. */
    firings: `${root}firing/`,
    sessions: `${root}sessions/`,
    /** The subscription mode and any switch in progress; see `mode-record.ts`. */
    mode: `${root}settings/mode`,
    /** Prefix of the nodes' acknowledgements of mode switch phases. It starts with `mode`, so one watch covers both. */
    modeAcks: `${root}settings/mode-acks/`,
    /** Key rewritten on every registration, so that a transaction can compare its mod revision to check that no node has joined. */
    generation: `${root}settings/generation`,
    /** Key that exists in a cluster made by `grapevine restore --trial`. Its nodes run no connectors or webhooks. */
    trial: `${root}settings/trial`,
    /** Prefix of the nodes of a cluster backup that are still to restore; see `pending-restores.ts`. */
    restoring: `${root}restoring/`,
    /** Prefix of the replica records, one per node. */
    replicaRecords: `${root}copies/`,
    /** Prefixes of the leased keys of `position-query.ts`. A replica's name follows. */
    positionQueries: `${root}position-queries/`,
    positionReports: `${root}position-reports/`,
    /** Prefix of the directory's records, which continue with `<kind>/<name>`, and of its head. */
    directory: `${root}directory/`,
    directoryHead: `${root}directory/head`,
    /** Leased key that exists while the directory is being repaired or restored. */
    directoryLock: `${root}directory-lock`,
    /** Prefix of the fingerprints of the admin tokens that the cluster has replaced. */
    replacedTokens: `${root}replaced-tokens/`,
    /** Each `SettingKind` builds its own keys from this. */
    root,

    /** Prefix of one node's member keys, across its incarnations. */
    membersOf: (nodeId: NodeId): string => `${keys.members}${nodeId}/`,

    member: (nodeId: NodeId, incarnation: Incarnation): string => `${keys.members}${nodeId}/${incarnation}`,

    parseMember: (key: string): IncarnationRef | undefined => parseIncarnationRef(keys.members, key),

    /** Key of an incarnation's acknowledgement of a mode switch phase; attached to its lease. */
    modeAck: (nodeId: NodeId, incarnation: Incarnation): string => `${keys.modeAcks}${nodeId}/${incarnation}`,

    /**
     * Prefix of the records that summarize one incarnation's subscriptions for mode `etcd`. They are attached to the incarnation's lease.
     */
    routesOf: (nodeId: NodeId, incarnation: Incarnation): string => `${root}routes/${nodeId}/${incarnation}/`,

    /** Key of a node's incarnation record. It is rewritten at each start; that write's epoch and revision give the incarnation. */
    incarnation: (nodeId: NodeId): string => keys.incarnations + nodeId,

    /** Key of the record that replaces the keys of a node that was retired long ago; see `former-members.ts`. */
    formerMember: (nodeId: NodeId): string => `${root}former/${nodeId}`,

    /** An empty key that the node rewrites after claiming persistent sessions; see `EpochMark.lastClaim`. */
    lastClaim: (nodeId: NodeId): string => `${root}last-claim/${nodeId}`,

    parseIncarnation(key: string): NodeId | undefined {
      const nodeId = key.startsWith(keys.incarnations) ? key.slice(keys.incarnations.length) : ''
      return isNodeId(nodeId) ? nodeId : undefined
    },

    replicaRecord: (nodeId: NodeId): string => keys.replicaRecords + nodeId,

    /** Key of a position that all listed replicas of the node have reached. A replica that is behind it has lost writes. */
    checkpoint: (nodeId: NodeId): string => `${root}checkpoints/${nodeId}`,

    /** Key that exists while the node asks for failover to be postponed; see `restart-notice.ts`. */
    restarting: (nodeId: NodeId): string => `${root}restarting/${nodeId}`,

    session: (clientId: ClientId): string => keys.sessionsBucket(sessionBucket(clientId)) + clientId,

    /** Prefix of the session records in one bucket (0 to SESSION_BUCKETS - 1). The client id follows. */
    sessionsBucket: (bucket: number): string => `${keys.sessions}${String(bucket).padStart(4, '0')}/`,
    /** Common prefix of `count` buckets: 1, 10 or 100. `first` must be a multiple of `count`. */
    sessionsBuckets: (first: number, count: number): string =>
      keys.sessionsBucket(first).slice(0, -String(count).length),

    /** Key that marks a session as taken from a dead incarnation, or as expired by the leader. */
    lost: (nodeId: NodeId, incarnation: Incarnation, clientId: ClientId): string =>
      keys.lostOf(nodeId, incarnation) + clientId,

    /** Prefix of the sessions taken from one incarnation. The client id follows. */
    lostOf: (nodeId: NodeId, incarnation: Incarnation): string => `${keys.lostOfNode(nodeId)}${incarnation}/`,

    /** Prefix of the wills that the leader took from one incarnation in a replaced store. The client id follows. */
    lostWillsOf: (nodeId: NodeId, incarnation: Incarnation): string =>
      `${keys.lostOfNode(nodeId)}${incarnation}-wills/`,

    /** Returns the client id in a key built by `lost`; undefined for one under `lostWillsOf`. */
    clientOfLost: (key: string): ClientId | undefined =>
      /^lost\/[^/]+\/\d+\/(.*)$/s.exec(key.slice(root.length))?.[1],

    lostOfNode: (nodeId: NodeId): string => `${root}lost/${nodeId}/`,

    /** Prefix of the handoff requests to that incarnation from nodes without a link to it (see `session-handoff.ts`). */
    handoffsTo: ({ nodeId, incarnation }: IncarnationRef): string =>
      `${root}handoff/${nodeId}/${incarnation}/`,

    /** Prefix of the handoff requests from `claimant` to `owner`, on the claimant's lease. A request number follows. */
    handoffsBetween: (owner: IncarnationRef, claimant: IncarnationRef): string =>
      `${keys.handoffsTo(owner)}${claimant.nodeId}/${claimant.incarnation}/`,

    /** Returns the node that made the handoff request; undefined if the key is not a handoff key. */
    claimantOf(handoffKey: string): NodeId | undefined {
      const prefix = `${root}handoff/`
      const [, , claimant = ''] = handoffKey.startsWith(prefix)
        ? handoffKey.slice(prefix.length).split('/')
        : []
      return isNodeId(claimant) ? claimant : undefined
    },

    /** Key of the list of witnesses whose peer leases an incarnation relies on (see `witness-list.ts`). Not leased. */
    relies: (nodeId: NodeId, incarnation: Incarnation): string =>
      keys.witnessListsOf(nodeId) + String(incarnation),

    witnessLists: `${root}relies/`,

    parseWitnessList: (key: string): IncarnationRef | undefined =>
      parseIncarnationRef(keys.witnessLists, key),

    /** Prefix of the witness lists of one node's incarnations. */
    witnessListsOf: (nodeId: NodeId): string => `${keys.witnessLists}${nodeId}/`,

    /** Key of the will of a client connected to that incarnation, or disconnected and within its will delay. */
    will: (nodeId: NodeId, incarnation: Incarnation, clientId: ClientId): string =>
      keys.willsOf(nodeId, incarnation) + clientId,

    /** Returns the client id in a key built by `will`. */
    clientOfWill: (key: string): ClientId => key.slice(keys.wills.length).split('/').slice(2).join('/'),

    /** Prefix of the wills of one incarnation's clients. The client id follows. */
    willsOf: (nodeId: NodeId, incarnation: Incarnation): string => `${keys.wills}${nodeId}/${incarnation}/`,

    /** Key of an incarnation's death record, written by the leader, or by the node itself when it leaves drained. */
    dead: (nodeId: NodeId, incarnation: Incarnation): string =>
      `${keys.deathRecords}${nodeId}/${incarnation}`,

    parseDead: (key: string): IncarnationRef | undefined => parseIncarnationRef(keys.deathRecords, key),
  }
  return keys
}

export type CoordinationKeys = Readonly<ReturnType<typeof coordinationKeys>>

export interface IncarnationRef {
  readonly nodeId: NodeId
  readonly incarnation: Incarnation
}

function parseIncarnationRef(prefix: string, key: string): IncarnationRef | undefined {
  if (!key.startsWith(prefix)) return undefined
  const [nodeId, incarnation, ...rest] = key.slice(prefix.length).split('/')
  if (!nodeId || !incarnation || rest.length > 0 || !/^[1-9][0-9]{0,15}$/.test(incarnation)) return undefined
  return { nodeId, incarnation: Number(incarnation) }
}

/** Bucket of a client id: FNV-1a over its UTF-16 code units, low byte first, folded to 12 bits. */
export function sessionBucket(clientId: ClientId): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < clientId.length; i++) {
    const unit = clientId.charCodeAt(i)
    hash = Math.imul(hash ^ (unit & 0xff), 0x01000193)
    hash = Math.imul(hash ^ (unit >>> 8), 0x01000193)
  }
  return (hash ^ (hash >>> 12) ^ (hash >>> 24)) & (SESSION_BUCKETS - 1)
}
