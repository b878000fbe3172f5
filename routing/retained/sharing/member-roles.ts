import type { NodeId } from '../../../core/ids.ts'
import { machineOf, workerNumberOf, type Member } from '../../../core/ports/membership.ts'
import { retainedHash } from '../../../core/retained/retained-buckets.ts'

/** Which members have a retained index and which read another's, according to one member list. */
export class MemberRoles {
  readonly self: Member | undefined
  readonly peers: readonly Member[]
  /** The other members that can serve reads: first workers and nodes without workers, once they have caught up. In order of preference. */
  readonly sources: readonly Member[]
  /** The source on this member's machine. */
  readonly ownSource: NodeId | undefined
  /** The other members that get neither batches nor digests. */
  readonly readers: readonly NodeId[]
  /** For each other member whose subscriptions read a shared index: the first worker of its machine, unless that is this member. */
  readonly firstWorkerOf = new Map<NodeId, NodeId>()
  /** True if any other member's subscriptions read a shared index. */
  readonly isShared: boolean

  constructor(nodeId: NodeId, members: readonly Member[]) {
    const self = (this.self = members.find(member => member.nodeId === nodeId))
    const peers = (this.peers = members.filter(member => member !== self))
    const isOwn = (member: Member): boolean => self !== undefined && machineOf(member) === machineOf(self)
    const firstWorkers = peers.filter(isFirstWorker)
    // The hash distributes the readers of a failed first worker over the other machines.
    const rankOf = (member: Member): number =>
      (member.health === undefined ? 0 : 2 ** 33) +
      (isOwn(member) ? -1 : retainedHash(`${nodeId} ${member.nodeId}`) >>> 0)
    this.sources = firstWorkers
      .filter(({ state }) => state !== 'joining')
      .sort((a, b) => rankOf(a) - rankOf(b))
    this.ownSource = this.sources.find(isOwn)?.nodeId
    this.readers = peers.filter(({ retainedRole }) => retainedRole === 'reader').map(member => member.nodeId)
    this.isShared = peers.some(({ retainedRole }) => retainedRole !== undefined)
    const byMachine = new Map(firstWorkers.map(member => [machineOf(member), member.nodeId]))
    for (const member of peers) {
      const first = member.retainedRole && byMachine.get(machineOf(member))
      if (first !== undefined) this.firstWorkerOf.set(member.nodeId, first)
    }
  }

  /** Returns the members with which a member in this role runs anti-entropy. One that is loading its index counts as joining. */
  syncPartners(role: Member['retainedRole']): readonly Member[] {
    if (role === 'reader') return []
    return this.peers
      .filter(member => member.retainedRole !== 'reader')
      .map(member => (member.retainedRole === 'loading' ? { ...member, state: 'joining' } : member))
  }
}

function isFirstWorker(member: Member): boolean {
  const hasIndex = member.retainedRole === undefined && member.promotedReplica === undefined
  return hasIndex && workerNumberOf(member) === 0
}
