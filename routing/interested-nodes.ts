import type { NodeId } from '../core/ids.ts'
import type { RemoteIndex } from '../core/ports/routing.ts'
import type { Publication } from '../core/publication.ts'

/** True if the publication belongs to the durable queue partition announced as `partitionRoute`. */
export type IsForPart = (partitionRoute: string, publication: Publication) => boolean

/**
 * Returns the other nodes to forward a publication to, apart from those chosen for shared subscriptions: the nodes from
 * `RemoteIndex.match`, plus the hosts of the matching queue partitions that the publication belongs to.
 */
export function interestedIn(
  remote: Pick<RemoteIndex, 'match' | 'matchParts'>,
  publication: Publication,
  isForPart: IsForPart,
): readonly NodeId[] {
  const nodes = remote.match(publication.topic)
  const parts = remote.matchParts(publication.topic)
  if (parts.length === 0) return nodes
  const all = [...nodes]
  for (const { group, members } of parts) {
    if (!isForPart(group, publication)) continue
    for (const nodeId of members.keys()) if (!all.includes(nodeId)) all.push(nodeId)
  }
  return all
}
