/**
 * Chooses the nodes that hold the payload of a topic's large retained message, in different zones or else on different machines.
 * It uses rendezvous hashing (Thaler and Ravishankar, 1996), so every node can compute the holders and a membership
 * change moves only the affected node's payloads.
 *
 * The hash uses node ids, so a restarted node holds the same topics. Invariant: nodes with the same member list agree.
 */
import type { NodeId } from '../../core/ids.ts'
import { mix32, TopicHasher } from '../../core/interest-hash.ts'
import { machineOf, type Member } from '../../core/ports/membership.ts'

interface Candidate {
  readonly nodeId: NodeId
  readonly machine: NodeId
  readonly zone: string | undefined
  readonly seed: number
}

export const HOLDERS_MIN = 2

export class RetainedHolders {
  readonly #self: NodeId
  readonly #hasher: TopicHasher
  #candidates: readonly Candidate[] = []
  #count = HOLDERS_MIN

  constructor(self: NodeId, cluster: string) {
    this.#self = self
    this.#hasher = new TopicHasher(cluster)
  }

  /** Replaces the candidates. Returns false if every topic keeps its holders. */
  setNodes(members: readonly Pick<Member, 'nodeId' | 'machine' | 'zone'>[], countMax = HOLDERS_MIN): boolean {
    const candidates = members.toSorted(byNodeId).map(member => {
      this.#hasher.hash(member.nodeId)
      return { nodeId: member.nodeId, machine: machineOf(member), zone: member.zone, seed: this.#hasher.low }
    })
    // A third holder is useful only on a third machine.
    const count = Math.max(HOLDERS_MIN, Math.min(countMax, new Set(members.map(machineOf)).size))
    const isSame = candidates.every(({ nodeId, machine, zone }, index) => {
      const known = this.#candidates[index]
      return known?.nodeId === nodeId && known.machine === machine && known.zone === zone
    })
    if (isSame && candidates.length === this.#candidates.length && count === this.#count) return false
    this.#candidates = candidates
    this.#count = count
    return true
  }

  /** True if this node is a holder of the topic, or if no nodes are known yet. */
  isHolder(topic: string): boolean {
    return this.#candidates.length === 0 || this.of(topic).includes(this.#self)
  }

  of(topic: string): readonly NodeId[] {
    this.#hasher.hash(topic)
    const chosen: Candidate[] = []
    while (chosen.length < this.#count) {
      const next = this.#best(chosen)
      if (next === undefined) break
      chosen.push(next)
    }
    return chosen.map(({ nodeId }) => nodeId)
  }

  /** Returns all nodes: the holders first, then the others by descending score. */
  ranked(topic: string): readonly NodeId[] {
    const holders = this.of(topic)
    const others = this.#candidates
      .filter(({ nodeId }) => !holders.includes(nodeId))
      .map(candidate => ({ nodeId: candidate.nodeId, score: this.#scoreOf(candidate) }))
      .sort((a, b) => b.score - a.score || byNodeId(a, b))
    return [...holders, ...others.map(({ nodeId }) => nodeId)]
  }

  /** Returns the next holder of the topic hashed last. */
  #best(chosen: readonly Candidate[]): Candidate | undefined {
    let best: Candidate | undefined
    let bestScore = -1
    for (const candidate of this.#candidates) {
      if (chosen.includes(candidate)) continue
      // Scores have 32 bits, so distance outweighs any score.
      const score = this.#scoreOf(candidate) + distanceOf(candidate, chosen) * 2 ** 32
      if (score > bestScore) [best, bestScore] = [candidate, score]
    }
    return best
  }

  /** Scores a candidate for the topic hashed last. */
  #scoreOf({ seed }: Candidate): number {
    return mix32(mix32(this.#hasher.low ^ seed) ^ this.#hasher.high) >>> 0
  }
}

/**
 * Returns 0 on the machine of a chosen holder, 1 in the zone of one, and 2 elsewhere. Machines without a zone do not form one, or the first
 * machine to be given a zone would hold every payload.
 */
function distanceOf({ machine, zone }: Candidate, chosen: readonly Candidate[]): number {
  let distance = 2
  for (const holder of chosen) {
    if (holder.machine === machine) return 0
    if (zone !== undefined && holder.zone === zone) distance = 1
  }
  return distance
}

function byNodeId(a: Pick<Member, 'nodeId'>, b: Pick<Member, 'nodeId'>): number {
  return a.nodeId < b.nodeId ? -1 : 1
}

export type Holder = Pick<
  Member,
  'nodeId' | 'state' | 'machine' | 'zone' | 'hasReplicationFactorThree' | 'promotedReplica' | 'retainedRole'
>

/** Depends only on the member records, so that members with different replication factors agree. */
export function holderCountOf(members: readonly Holder[]): number {
  const hasThird = members.some(({ hasReplicationFactorThree }) => hasReplicationFactorThree === true)
  return hasThird ? 3 : HOLDERS_MIN
}

/** Leaves out the workers that read another member's index. */
export function withOwnIndex(members: readonly Holder[]): readonly Holder[] {
  return members.filter(({ retainedRole }) => retainedRole === undefined)
}

/**
 * Returns the members that are not draining, or all if all are. If fewer than `count` machines remain, draining members provide the rest.
 */
export function eligibleHolders(members: readonly Holder[], count = HOLDERS_MIN): readonly Holder[] {
  const eligible = members.filter(({ state }) => state !== 'draining')
  if (eligible.length === 0) return members
  const machines = new Set(eligible.map(machineOf))
  for (const member of members.toSorted(byNodeId)) {
    if (machines.size >= count) break
    if (member.promotedReplica !== undefined || machines.has(machineOf(member))) continue
    eligible.push(member)
    machines.add(machineOf(member))
  }
  return eligible
}

/** Members that share a backup. Their messages then share its commits, without overloading it. */
const BACKUP_GROUP_SIZE = 10

/**
 * Returns the members that can hold the second copy of a message published on `nodeId`, in order of preference. They are in another zone
 * or else on another machine, if the cluster has one. Members form groups along `ringOf`, and prefer the first of their group.
 */
export function backupCandidates(nodeId: NodeId, members: readonly Member[]): readonly NodeId[] {
  const self = members.find(member => member.nodeId === nodeId)
  if (self === undefined || self.promotedReplica !== undefined) return []
  const ring = ringOf(members)
  const position = ring.indexOf(self)
  const firstOfGroup = position - (position % BACKUP_GROUP_SIZE)
  const peers = [...ring.slice(firstOfGroup), ...ring.slice(0, firstOfGroup)].filter(
    member => member !== self && member.promotedReplica === undefined,
  )
  const elsewhere = peers.filter(member => machineOf(member) !== machineOf(self))
  const otherZones = elsewhere.filter(({ zone }) => zone !== self.zone)
  return ([otherZones, elsewhere].find(({ length }) => length > 0) ?? peers)
    .filter(
      ({ state, health, retainedRole }) =>
        state === 'ready' && health === undefined && retainedRole === undefined,
    )
    .map(member => member.nodeId)
}

/**
 * Orders the members so that the machines of each zone are evenly spaced. Otherwise a whole zone would prefer the first of the next one.
 */
function ringOf(members: readonly Member[]): readonly Member[] {
  const positions = new Map<NodeId, number>()
  for (const inZone of Map.groupBy(members, ({ zone }) => zone).values()) {
    const machines = [...new Set(inZone.map(machineOf))].sort()
    for (const [index, machine] of machines.entries()) positions.set(machine, (index + 0.5) / machines.length)
  }
  const positionOf = (member: Member): number => positions.get(machineOf(member)) ?? 0
  return members.toSorted((a, b) => positionOf(a) - positionOf(b) || byNodeId(a, b))
}

/** Like `backupCandidates`, for the third copy: only members outside the machines of `nodeId` and of its `first` backup. */
export function secondBackupCandidates(
  nodeId: NodeId,
  first: NodeId,
  members: readonly Member[],
): readonly NodeId[] {
  const taken = members.filter(member => member.nodeId === nodeId || member.nodeId === first).map(machineOf)
  const remaining = members.filter(member => member.nodeId === nodeId || !taken.includes(machineOf(member)))
  return backupCandidates(nodeId, remaining)
}
