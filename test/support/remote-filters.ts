import { BLOOM_BITS_MIN, SEGMENT_POSITIONS } from '../../core/interest-hash.ts'
import type { NodeId } from '../../core/ids.ts'
import type { RemoteIndex } from '../../core/ports/routing.ts'

/** Registers `nodeId` in the index as a known node that subscribes to `filters`, with an empty Bloom filter. */
export function wantRemotely(index: RemoteIndex, nodeId: NodeId, filters: readonly string[]): void {
  const node = index.node(nodeId)
  node.begin(BLOOM_BITS_MIN)
  node.writeSegment(0, new Uint32Array(SEGMENT_POSITIONS / 32))
  for (const filter of filters) node.setPattern('', filter, 1)
  node.setKnown(true)
}
