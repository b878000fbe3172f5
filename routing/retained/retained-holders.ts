/**
 * Chooses the two nodes that hold the payload of a topic's large retained message, on different machines if possible.
 * It uses rendezvous hashing (Thaler and Ravishankar, 1996), so every node can compute the holders and a membership
 * change moves only the affected node's payloads.
 *
 * The hash uses node ids, so a restarted node holds the same topics. Invariant: nodes with the same member list agree.
 */
import { supports } from '../../core/capabilities.ts'
import type { NodeId } from '../../core/ids.ts'
import { mix32, TopicHasher } from '../../core/interest-hash.ts'
import { machineOf, type Member } from '../../core/ports/membership.ts'

interface Candidate {
  readonly nodeId: NodeId
  readonly machine: NodeId
  readonly seed: number
}

export class RetainedHolders {
  readonly #self: NodeId
  readonly #hasher: TopicHasher
  #candidates: readonly Candidate[] = []

  constructor(self: NodeId, cluster: string) {
    this.#self = self
    this.#hasher = new TopicHasher(cluster)
  }

  /** Replaces the candidates. Returns false if they are unchanged. */
  setNodes(members: readonly Pick<Member, 'nodeId' | 'machine'>[]): boolean {
    const sorted = members.toSorted((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
    const isSame = sorted.every((member, index) => {
      const known = this.#candidates[index]
      return known?.nodeId === member.nodeId && known.machine === machineOf(member)
    })
    if (isSame && sorted.length === this.#candidates.length) return false
    this.#candidates = sorted.map(member => {
      this.#hasher.hash(member.nodeId)
      return { nodeId: member.nodeId, machine: machineOf(member), seed: this.#hasher.low }
    })
    return true
  }

  /** True if this node is a holder of the topic, or if no nodes are known yet. */
  isHolder(topic: string): boolean {
    if (this.#candidates.length === 0) return true
    this.#hasher.hash(topic)
    const first = this.#best()
    return first?.nodeId === this.#self || this.#best(first)?.nodeId === this.#self
  }

  of(topic: string): readonly NodeId[] {
    this.#hasher.hash(topic)
    const first = this.#best()
    const second = this.#best(first)
    return [first, second].flatMap(found => (found === undefined ? [] : [found.nodeId]))
  }

  /** Returns all nodes: the holders first, then the others by descending score. */
  ranked(topic: string): readonly NodeId[] {
    const holders = this.of(topic)
    const others = this.#candidates
      .filter(({ nodeId }) => !holders.includes(nodeId))
      .map(candidate => ({ nodeId: candidate.nodeId, score: this.#scoreOf(candidate) }))
      .sort((a, b) => b.score - a.score || (a.nodeId < b.nodeId ? -1 : 1))
    return [...holders, ...others.map(({ nodeId }) => nodeId)]
  }

  /** Returns the best candidate other than `first` for the last hashed topic, preferring one on a different machine. */
  #best(first?: Candidate): Candidate | undefined {
    let best: Candidate | undefined
    let bestScore = -1
    for (const candidate of this.#candidates) {
      if (candidate === first) continue
      const isElsewhere = candidate.machine !== first?.machine
      // Scores have 32 bits, so being on another machine outweighs any score.
      const score = this.#scoreOf(candidate) + (isElsewhere ? 2 ** 32 : 0)
      if (score > bestScore) [best, bestScore] = [candidate, score]
    }
    return best
  }

  /** Scores a candidate for the topic hashed last. */
  #scoreOf({ seed }: Candidate): number {
    return mix32(mix32(this.#hasher.low ^ seed) ^ this.#hasher.high) >>> 0
  }
}

type Holder = Pick<Member, 'nodeId' | 'state' | 'machine' | 'standIn' | 'retainedRole' | 'protocolLevel'>

/** Leaves out the workers that read another member's index, unless an older release, which does not know them, must agree on the holders. */
export function withOwnIndex(members: readonly Holder[]): readonly Holder[] {
  if (members.some(member => !supports(member, 'sharedRetainedIndex'))) return members
  return members.filter(({ retainedRole }) => retainedRole === undefined)
}

/** Returns the members that are not draining, or all if all are. If only one machine remains, a draining member provides the second. */
export function eligibleHolders(members: readonly Holder[]): readonly Holder[] {
  const staying = members.filter(({ state }) => state !== 'draining')
  const machines = new Set(staying.map(machineOf))
  if (machines.size !== 1) return machines.size === 0 ? members : staying
  const elsewhere = members.filter(member => member.standIn === undefined && !machines.has(machineOf(member)))
  return [...staying, ...elsewhere.sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)).slice(0, 1)]
}

/** Members that share a backup. Their messages then share its commits, without overloading it. */
const BACKUP_GROUP_SIZE = 10

/**
 * Returns the members that can hold the second copy of a message published on `nodeId`, in order of preference. They are in another zone
 * or else on another machine, if the cluster has one. Members form groups in id order, and prefer the first of their group.
 */
export function backupCandidates(nodeId: NodeId, members: readonly Member[]): readonly NodeId[] {
  const self = members.find(member => member.nodeId === nodeId)
  if (self === undefined || self.standIn !== undefined) return []
  const peers = members.filter(member => member !== self && member.standIn === undefined)
  const elsewhere = peers.filter(member => machineOf(member) !== machineOf(self))
  const otherZones = elsewhere.filter(({ zone }) => zone !== self.zone)
  const nodeIds = members.map(member => member.nodeId).sort()
  const position = nodeIds.indexOf(nodeId)
  const firstOfGroup = nodeIds[position - (position % BACKUP_GROUP_SIZE)] as NodeId
  const rankOf = (member: Member): number => Number(member.nodeId < firstOfGroup)
  return ([otherZones, elsewhere].find(({ length }) => length > 0) ?? peers)
    .filter(
      ({ state, health, retainedRole }) =>
        state === 'ready' && health === undefined && retainedRole === undefined,
    )
    .sort((a, b) => rankOf(a) - rankOf(b) || (a.nodeId < b.nodeId ? -1 : 1))
    .map(member => member.nodeId)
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
