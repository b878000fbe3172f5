/** Maps topics between this cluster and the remote broker, according to a bridge's `topics`. The first entry that matches applies. */
import type { BridgeTopic } from '../../../core/ports/bridges.ts'
import { TENANT_PREFIX, tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import { filtersOverlap, isSharedFilter, levelsMatch } from '../../../core/topic.ts'

/** One direction of a `BridgeTopic`: topics that match `filter` have the prefix `from` replaced with `to`. */
export interface Mapping {
  readonly filter: string
  readonly levels: readonly string[]
  readonly from: string
  readonly to: string
  readonly qos: 0 | 1
}

export class TopicMap {
  readonly inbound: readonly Mapping[]
  /** False if no topic can cross in both directions. */
  readonly hasTwoWayTopics: boolean
  readonly #outbound: readonly Mapping[]

  constructor(topics: readonly BridgeTopic[], subscribes: boolean) {
    this.#outbound = mappingsOf(topics, 'out')
    this.inbound = subscribes ? mappingsOf(topics, 'in') : []
    this.hasTwoWayTopics = this.inbound.some(({ filter, from, to }) => {
      const local = to + filter.slice(from.length)
      return (
        !isSharedFilter(filter) && this.#outbound.some(outbound => filtersOverlap(local, outbound.filter))
      )
    })
  }

  toRemote(localTopic: string): { topic: string; qos: 0 | 1 } | undefined {
    const mapping = find(this.#outbound, localTopic)
    return mapping && { topic: apply(mapping, localTopic), qos: mapping.qos }
  }

  toLocal(remoteTopic: string): string | undefined {
    const mapping = find(this.inbound, remoteTopic)
    return mapping && apply(mapping, remoteTopic)
  }

  /** True if the topic is sent to a remote topic from which it is also imported, so that both brokers can change its retained value. */
  isTwoWay(localTopic: string): boolean {
    const remote = this.hasTwoWayTopics ? this.toRemote(localTopic) : undefined
    return remote !== undefined && this.toLocal(remote.topic) === localTopic
  }

  /** Returns the remote topics that are imported as this topic, except through a shared subscription, which gets no retained messages. */
  sourcesOf(localTopic: string): string[] {
    const candidates = this.inbound.map(({ from, to }) => from + localTopic.slice(to.length))
    return [...new Set(candidates)].filter(topic => {
      const mapping = find(this.inbound, topic)
      return mapping !== undefined && !isSharedFilter(mapping.filter) && apply(mapping, topic) === localTopic
    })
  }
}

function mappingsOf(topics: readonly BridgeTopic[], wanted: 'in' | 'out'): Mapping[] {
  return topics
    .filter(({ direction }) => direction === wanted || direction === 'both')
    .map(({ filter: pattern, qos, localPrefix, remotePrefix }) => {
      const [from, to] = wanted === 'out' ? [localPrefix, remotePrefix] : [remotePrefix, localPrefix]
      const filter = from + pattern
      // Messages of a shared subscription arrive without the `$share/GROUP/` prefix.
      const levels = filter.replace(/^\$share\/[^/]+\//, '').split('/')
      return { filter, levels, from, to, qos: qos === 0 ? 0 : 1 }
    })
}

function find(mappings: readonly Mapping[], topic: string): Mapping | undefined {
  const levels = topic.split('/')
  return mappings.find(one => levelsMatch(one.levels, levels) && mayLeadTo(one, apply(one, topic)))
}

/** The publisher chooses the levels that wildcards match. They may select a tenant only if the entry names it, or all below `$tenant/`. */
function mayLeadTo(mapping: Mapping, target: string): boolean {
  const tenant = tenantOfTopic(target)
  if (tenant === undefined) return true
  const filter = apply(mapping, mapping.levels.join('/'))
  return filter.startsWith(TENANT_PREFIX) || tenantOfTopic(filter) === tenant
}

function apply({ from, to }: Mapping, topic: string): string {
  // A matching topic may not start with `from`: for example, `a/#` also matches `a`. Such a topic is appended to `to` whole.
  return to + (topic.startsWith(from) ? topic.slice(from.length) : topic)
}
