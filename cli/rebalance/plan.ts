/** Decides whether a cluster is balanced, and which transfers would balance it. */
import type { LoadKind, RebalanceStep } from '../../src/schemas/admin/rebalance.ts'

const TOLERANCE = 0.1

export interface WorkerLoad extends Readonly<Record<LoadKind, number>> {
  readonly nodeId: string
}

export interface NodeLoad extends WorkerLoad {
  /** The node's workers. A node without workers lists itself. */
  readonly workers: readonly WorkerLoad[]
}

export interface Transfer extends RebalanceStep {
  /** The member that gives up the load: a node, or one of its workers. */
  readonly from: string
}

export function sum<T>(items: readonly T[], of: (item: T) => number): number {
  return items.reduce((total, item) => total + of(item), 0)
}

/** Returns the kinds of load that need rebalancing; `offline` comes first because it disconnects no client. */
export function unevenKinds(nodes: readonly NodeLoad[]): LoadKind[] {
  // Offline sessions also count as balanced if the sum of offline and connected sessions is balanced across the nodes.
  const areSessionsEven =
    isEven(nodes, node => node.offline) || isEven(nodes, node => node.offline + node.connected)
  const kinds: LoadKind[] = areSessionsEven ? [] : ['offline']
  return isEven(nodes, node => node.connected) ? kinds : [...kinds, 'connected']
}

/** Returns the transfers that make each node's load proportional to its worker count, scaled down to at most about `limit` sessions. */
export function planTransfers(nodes: readonly NodeLoad[], kind: LoadKind, limit = Infinity): Transfer[] {
  const shares = apportion(
    sum(nodes, node => node[kind]),
    nodes.map(({ workers }) => workers.length),
  )
  const balances = nodes.map((node, index) => ({ node, surplus: node[kind] - (shares[index] ?? 0) }))
  const scale = Math.min(1, limit / sum(balances, ({ surplus }) => Math.max(0, surplus)))
  const transfers: Transfer[] = []
  for (const source of balances) {
    const { workers } = source.node
    for (const target of balances) {
      const count = Math.min(source.surplus, -target.surplus)
      if (count <= 0) continue
      source.surplus -= count
      target.surplus += count
      const parts = apportion(
        Math.ceil(count * scale),
        workers.map(worker => worker[kind]),
      )
      workers.forEach(({ nodeId: from }, index) =>
        transfers.push({ kind, from, to: target.node.nodeId, count: parts[index] ?? 0 }),
      )
    }
  }
  return transfers.filter(({ count }) => count > 0)
}

/** True if each node deviates from its worker-weighted share by at most the fraction `TOLERANCE`, or by less than one session. */
function isEven(nodes: readonly NodeLoad[], countOf: (node: NodeLoad) => number): boolean {
  const mean = sum(nodes, countOf) / sum(nodes, ({ workers }) => workers.length)
  return nodes.every(node => {
    const share = mean * node.workers.length
    const deviation = Math.abs(countOf(node) - share)
    return deviation < 1 || deviation <= share * TOLERANCE
  })
}

/** Splits `total` into whole numbers in proportion to `weights`; each is less than 1 from its exact value. */
function apportion(total: number, weights: readonly number[]): number[] {
  const weightTotal = sum(weights, weight => weight)
  let weightSoFar = 0
  let given = 0
  return weights.map(weight => {
    weightSoFar += weight
    const part = Math.round((total * weightSoFar) / weightTotal) - given
    given += part
    return part
  })
}
