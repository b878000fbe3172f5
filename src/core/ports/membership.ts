import type { NodeId } from '../ids.ts'
import type { PeerAddress } from './peer-transport.ts'

/** `joining`: does not take clients yet. `ready`: serves. `draining`: about to leave, takes no new clients. */
export type MemberState = 'joining' | 'ready' | 'draining'

/** How much a member has to do. */
export interface MemberLoad {
  readonly connections: number
  readonly sessions: number
  readonly subscriptions: number
}

/** The copy of a member's store on another machine (PROTOCOL 16). */
export interface MemberCopy {
  /** Who keeps it, or is to; absent: nobody can. */
  readonly at?: NodeId
  /** Wall clock ms since when no copy counts, so that the member's sessions are on its own disk alone; absent: this one has everything. */
  readonly behindSinceMs?: number
  /** While it is behind nothing that is to be kept is acknowledged (`sessions.copiesMin`). */
  readonly isAwaited?: boolean
}

/** What a node publishes about itself under its lease. */
export interface MemberDescription {
  readonly peerId: string
  readonly addresses: readonly string[]
  readonly state: MemberState
  /** Version of this software. */
  readonly version: string
  /** `host:port` clients connect to. */
  readonly mqttAddress: string
  /** Base URL of the admin HTTP interface. */
  readonly adminUrl: string
  /** Wall clock ms of the process's start. */
  readonly startedAtMs: number
  /** Changes with the directory, its host and its lock: an earlier life with the same one cannot run any more. */
  readonly dataDirId?: string
  /** Epoch of the coordination store in which everything this node has was last claimed; absent: it does not say. */
  readonly claimedEpoch?: number
  /** Some seconds old. Alone it is no change of members of which anybody is told. */
  readonly load?: MemberLoad
  /** What ails it, for operators; absent when nothing does. */
  readonly health?: string
  /** Digest of its users and rules; absent: it does not say. */
  readonly access?: string
  /** Of a worker: the node it is a part of. Whatever has to lie in two places lies on two machines. */
  readonly machine?: NodeId
  /** Machines of one zone may fail together; absent: it names none. */
  readonly zone?: string
  /** Some seconds old; absent: its store is to have none. */
  readonly copy?: MemberCopy
  /** Of a node that is gone: the member that goes on in its place. */
  readonly standIn?: NodeId
}

/** One live member of the cluster. */
export interface Member extends PeerAddress, MemberDescription {}

/** The node that operators know it as. */
export function machineOf({ nodeId, machine }: Pick<Member, 'nodeId' | 'machine'>): NodeId {
  return machine ?? nodeId
}
