import { isNodeId, type ClientId, type Incarnation, type NodeId } from '../../core/ids.ts'

/** Session records are spread over this many buckets, each small enough to read in full. */
export const SESSION_BUCKETS = 4096

/**
 * Builds this cluster's keys and key prefixes in the coordination store (PROTOCOL 2). All start with `/grapevine/<cluster>/`. A
 * client id is always the last part of its key and may contain any character.
 */
export class CoordinationKeys {
  readonly members: string
  /** Prefix of the incarnation keys, one for every node that has joined and is not a former member. */
  readonly incarnations: string
  /** The key that names the leader. It is attached to the leader's lease. */
  readonly leader: string
  /** The store epoch: an integer ≥ 1 that increases when the store was restored or emptied. */
  readonly epoch: string
  readonly wills: string
  /** Prefix of the death records of incarnations: JSON {"atMs": wall time, "drained": boolean}. */
  readonly deathRecords: string
  /** Prefix of the wills a leader is publishing. */
  readonly firings: string
  readonly sessions: string
  /** The subscription mode and any switch in progress; see `mode-record.ts`. */
  readonly mode: string
  /** Prefix of the nodes' acknowledgements of mode switch phases. It starts with `mode`, so one watch covers both. */
  readonly modeAcks: string
  /** Key rewritten on every registration, so that a transaction can compare its mod revision to check that no node has joined. */
  readonly generation: string
  /** Key that exists in a cluster made by `grapevine restore --trial`. Its nodes run no connectors or webhooks. */
  readonly trial: string
  /** Prefix of the nodes of a cluster backup that are still to restore; see `pending-restores.ts`. */
  readonly restoring: string
  /** Prefix of the replica records, one per node. */
  readonly copies: string
  /** Prefixes of the leased keys of `position-query.ts`. A replica's name follows. */
  readonly positionQueries: string
  readonly positionReports: string
  /** Prefix of the directory's records, which continue with `<kind>/<name>`, and of its head. */
  readonly directory: string
  readonly directoryHead: string
  /** Leased key that exists while the directory is being repaired or restored. */
  readonly directoryLock: string
  /** Prefix of the fingerprints of the admin tokens that the cluster has replaced. */
  readonly replacedTokens: string
  /** Each `SettingKind` builds its own keys from this. */
  readonly root: string

  constructor(cluster: string) {
    this.root = `/grapevine/${cluster}/`
    this.members = `${this.root}members/`
    this.incarnations = `${this.root}incarnations/`
    this.leader = `${this.root}leader`
    this.epoch = `${this.root}settings/epoch`
    this.wills = `${this.root}wills/`
    this.deathRecords = `${this.root}dead/`
    this.firings = `${this.root}firing/`
    this.sessions = `${this.root}sessions/`
    this.mode = `${this.root}settings/mode`
    this.modeAcks = `${this.mode}-acks/`
    this.generation = `${this.root}settings/generation`
    this.trial = `${this.root}settings/trial`
    this.restoring = `${this.root}restoring/`
    this.copies = `${this.root}copies/`
    this.positionQueries = `${this.root}position-queries/`
    this.positionReports = `${this.root}position-reports/`
    this.directory = `${this.root}directory/`
    this.directoryHead = `${this.directory}head`
    this.directoryLock = `${this.root}directory-lock`
    this.replacedTokens = `${this.root}replaced-tokens/`
  }

  /** Prefix of one node's member keys, across its incarnations. */
  membersOf(nodeId: NodeId): string {
    return `${this.members}${nodeId}/`
  }

  member(nodeId: NodeId, incarnation: Incarnation): string {
    return `${this.members}${nodeId}/${incarnation}`
  }

  parseMember(key: string): IncarnationRef | undefined {
    return parseIncarnationRef(this.members, key)
  }

  /** Key of an incarnation's acknowledgement of a mode switch phase; attached to its lease. */
  modeAck(nodeId: NodeId, incarnation: Incarnation): string {
    return `${this.modeAcks}${nodeId}/${incarnation}`
  }

  /** Prefix of the records that summarize one incarnation's subscriptions for mode `etcd`. They are attached to the incarnation's lease. */
  routesOf(nodeId: NodeId, incarnation: Incarnation): string {
    return `${this.root}routes/${nodeId}/${incarnation}/`
  }

  /** Key of a node's incarnation record. It is rewritten at each start; that write's epoch and revision give the incarnation. */
  incarnation(nodeId: NodeId): string {
    return this.incarnations + nodeId
  }

  /** Key of the record that replaces the keys of a node that was retired long ago; see `former-members.ts`. */
  formerMember(nodeId: NodeId): string {
    return `${this.root}former/${nodeId}`
  }

  /** An empty key that the node rewrites after claiming persistent sessions; see `EpochMark.lastClaim`. */
  lastClaim(nodeId: NodeId): string {
    return `${this.root}last-claim/${nodeId}`
  }

  parseIncarnation(key: string): NodeId | undefined {
    const nodeId = key.startsWith(this.incarnations) ? key.slice(this.incarnations.length) : ''
    return isNodeId(nodeId) ? nodeId : undefined
  }

  replicaRecord(nodeId: NodeId): string {
    return this.copies + nodeId
  }

  /** Key of a position that all listed replicas of the node have reached. A replica that is behind it has lost writes. */
  checkpoint(nodeId: NodeId): string {
    return `${this.root}checkpoints/${nodeId}`
  }

  /** Key that exists while the node asks for failover to be postponed; see `restart-notice.ts`. */
  restarting(nodeId: NodeId): string {
    return `${this.root}restarting/${nodeId}`
  }

  session(clientId: ClientId): string {
    return this.sessionsBucket(sessionBucket(clientId)) + clientId
  }

  /** Prefix of the session records in one bucket (0 to SESSION_BUCKETS - 1). The client id follows. */
  sessionsBucket(bucket: number): string {
    return `${this.sessions}${String(bucket).padStart(4, '0')}/`
  }

  /** Key that marks a session as taken from a dead incarnation, or as expired by the leader. */
  lost(nodeId: NodeId, incarnation: Incarnation, clientId: ClientId): string {
    return this.lostOf(nodeId, incarnation) + clientId
  }

  /** Prefix of the sessions taken from one incarnation. The client id follows. */
  lostOf(nodeId: NodeId, incarnation: Incarnation): string {
    return `${this.lostOfNode(nodeId)}${incarnation}/`
  }

  lostOfNode(nodeId: NodeId): string {
    return `${this.root}lost/${nodeId}/`
  }

  /** Prefix of the handoff requests to that incarnation from nodes without a link to it (see `session-handoff.ts`). */
  handoffsTo({ nodeId, incarnation }: IncarnationRef): string {
    return `${this.root}handoff/${nodeId}/${incarnation}/`
  }

  /** Prefix of the handoff requests from `claimant` to `owner`, on the claimant's lease. A request number follows. */
  handoffsBetween(owner: IncarnationRef, claimant: IncarnationRef): string {
    return `${this.handoffsTo(owner)}${claimant.nodeId}/${claimant.incarnation}/`
  }

  /** Returns the node that made the handoff request; undefined if the key is not a handoff key. */
  claimantOf(handoffKey: string): NodeId | undefined {
    const prefix = `${this.root}handoff/`
    const [, , claimant = ''] = handoffKey.startsWith(prefix)
      ? handoffKey.slice(prefix.length).split('/')
      : []
    return isNodeId(claimant) ? claimant : undefined
  }

  /** Key of the list of witnesses whose peer leases an incarnation relies on (see `witness-list.ts`). Not leased. */
  relies(nodeId: NodeId, incarnation: Incarnation): string {
    return this.witnessListsOf(nodeId) + String(incarnation)
  }

  get witnessLists(): string {
    return `${this.root}relies/`
  }

  parseWitnessList(key: string): IncarnationRef | undefined {
    return parseIncarnationRef(this.witnessLists, key)
  }

  /** Prefix of the witness lists of one node's incarnations. */
  witnessListsOf(nodeId: NodeId): string {
    return `${this.witnessLists}${nodeId}/`
  }

  /** Key of the will of a client connected to that incarnation, or disconnected and within its will delay. */
  will(nodeId: NodeId, incarnation: Incarnation, clientId: ClientId): string {
    return this.willsOf(nodeId, incarnation) + clientId
  }

  /** Returns the client id in a key built by `will`. */
  clientOfWill(key: string): ClientId {
    return key.slice(this.wills.length).split('/').slice(2).join('/')
  }

  /** Prefix of the wills of one incarnation's clients. The client id follows. */
  willsOf(nodeId: NodeId, incarnation: Incarnation): string {
    return `${this.wills}${nodeId}/${incarnation}/`
  }

  /** Key of an incarnation's death record, written by the leader, or by the node itself when it leaves drained. */
  dead(nodeId: NodeId, incarnation: Incarnation): string {
    return `${this.deathRecords}${nodeId}/${incarnation}`
  }

  parseDead(key: string): IncarnationRef | undefined {
    return parseIncarnationRef(this.deathRecords, key)
  }
}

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
