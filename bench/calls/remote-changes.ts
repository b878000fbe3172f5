import { TopicHasher } from '../../core/interest-hash.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import { bloomBitsFor } from '../../gossip/bloom-sizing.ts'
import { CountingBloom } from '../../gossip/counting-bloom.ts'
import { applyExactChanges, decodeDelta, encodeDeltas, ExactChanges } from '../../gossip/wire/delta-codec.ts'
import { cpuMicros, medianOfRuns } from './measured-calls.ts'

/** Returns the i-th filter that `fillIndex` gives a node. */
export const filterOf = (node: number, i: number): string => `site/${node}/device/${i}/state`

/** Builds the index of other nodes' subscriptions, for `nodes` nodes with `filtersPerNode` wildcard-free filters each. */
export function fillIndex(nodes: number, filtersPerNode: number): HashedRemoteIndex {
  const hasher = new TopicHasher('bench')
  const index = new HashedRemoteIndex('bench')
  for (let node = 0; node < nodes; node++) {
    const bloom = new CountingBloom(bloomBitsFor(filtersPerNode, nodes))
    for (let i = 0; i < filtersPerNode; i++) {
      hasher.hash(filterOf(node, i))
      bloom.add(hasher.low, hasher.high)
    }
    fillNode(index.node(`node-${node}`), bloom)
  }
  return index
}

function fillNode(node: RemoteNodeInterest, bloom: CountingBloom): void {
  node.begin(bloom.bits)
  for (let i = 0; i < bloom.checksums.length; i++) node.writeSegment(i, bloom.segment(i))
  node.setKnown(true)
}

/** Returns the filter additions and removals applied to the index per CPU second, including frame decoding. */
export function measureChanges(index: HashedRemoteIndex, nodes: number, count: number): number {
  const hasher = new TopicHasher('bench')
  const messages: { readonly node: RemoteNodeInterest; readonly message: Uint8Array }[] = []
  const perNode = Math.max(1, Math.round(count / nodes / 2))
  for (let node = 0; node < nodes; node++) {
    const changes = new ExactChanges()
    for (let i = 0; i < perNode; i++) {
      hasher.hash(`new/${node}/${i}`)
      changes.added(hasher.low, hasher.high)
    }
    for (let i = 0; i < perNode; i++) {
      hasher.hash(`new/${node}/${i}`)
      changes.removed(hasher.low, hasher.high, 0x1f)
    }
    const nodeId = `node-${node}`
    const delta = { nodeId, incarnation: 1, firstSequence: 1, generation: 1, exact: changes, patterns: [] }
    for (const message of encodeDeltas(delta)) messages.push({ node: index.node(nodeId), message })
  }
  return medianOfRuns(() => {
    const start = cpuMicros()
    for (const { node, message } of messages)
      applyExactChanges(decodeDelta(message)?.exact ?? new Uint8Array(0), node)
    return (perNode * nodes * 2 * 1e6) / (cpuMicros() - start)
  })
}
