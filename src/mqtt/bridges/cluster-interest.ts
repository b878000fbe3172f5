/**
 * Shares the nodes' interest summaries as retained messages under `$SYS/links/interest/NODE`, and computes their union.
 *
 * A summary outlives its node's process, because offline sessions do. It is deleted `REMOVAL_DELAY_MS` after the node is retired, once all
 * other nodes are reachable.
 */
import type { NodeId } from '../../../core/ids.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { brokerMessage, type OwnPublications } from '../own-publications.ts'
import { InterestSummary } from './interest-summary.ts'
import { INTEREST_TOPIC } from './link-protocol.ts'
import { NodeInterest, REMOVAL_DELAY_MS, type NodeInterestPorts } from './node-interest.ts'
import type { RetainedMessages } from '../retained/retained-messages.ts'

const PUBLISH_INTERVAL_MS = 1000
const EVERYTHING = JSON.stringify(['#'])

export interface InterestBroker {
  readonly retained: RetainedMessages
  readonly publications: OwnPublications
}

export interface ClusterInterestPorts extends NodeInterestPorts {
  readonly nodeId: NodeId
  /** Returns the cluster's members, and the offline nodes that may return. */
  nodes(): readonly NodeId[]
}

interface Announcement {
  /** The timestamp of the retained message that carries the summary. */
  readonly time: number | undefined
  /** Undefined if the payload is not a valid summary. While the payload is being fetched, this is the node's previous summary, if any. */
  summary: InterestSummary | undefined
  retiredAtMs?: number | undefined
}

export class ClusterInterest {
  readonly #ports: ClusterInterestPorts
  readonly #mqtt: InterestBroker
  readonly #announced = new Map<NodeId, Announcement>()
  /** This node's interest; undefined until the first `step`. */
  own: NodeInterest | undefined
  #published: string | undefined
  #publishedAtMs = -Infinity
  #union: string | undefined
  /** On a worker without a retained index: the latest response of the shared one. */
  #found: readonly Publication[] | undefined
  #isQuerying = false

  constructor(ports: ClusterInterestPorts, mqtt: InterestBroker) {
    this.#ports = ports
    this.#mqtt = mqtt
  }

  /** The encoded union of all summaries. It matches every topic while any node's summary is missing. */
  get encoded(): string {
    if (this.#ports.nodes().some(nodeId => this.#announced.get(nodeId)?.summary === undefined))
      return EVERYTHING
    if (this.#union !== undefined) return this.#union
    const union = new InterestSummary()
    for (const { summary } of this.#announced.values())
      for (const filter of summary?.filters() ?? []) union.add(filter)
    return (this.#union = union.encode())
  }

  /** `needsUnion` is true if a link is connected to this member. */
  step(needsUnion: boolean): void {
    const { nodeId, clock } = this.#ports
    const stored = this.#stored(needsUnion)
    if (stored === undefined) return
    const nodeIds = new Set(stored.map(message => this.#read(message)))
    for (const [id, announcement] of this.#announced) {
      if (nodeIds.has(id)) this.#deleteIfRetired(id, announcement)
      else this.#set(id, undefined)
    }
    if (this.own !== undefined) this.own.step()
    else this.own = new NodeInterest(this.#ports, this.#announced.get(nodeId)?.summary?.filters())
    const { encoded } = this.own
    const isCurrent =
      encoded === undefined ? !nodeIds.has(nodeId) : encoded === this.#published && nodeIds.has(nodeId)
    if (isCurrent || clock.now() - this.#publishedAtMs < PUBLISH_INTERVAL_MS) return
    this.#published = encoded
    this.#publishedAtMs = clock.now()
    this.#publish(nodeId, encoded ?? '')
  }

  /** Deletes this node's summary when the last link is deleted, so that a later link cannot use a stale one. */
  withdraw(): void {
    this.#publish(this.#ports.nodeId, '')
  }

  /** Returns the retained summaries; undefined until a shared index has responded. If it fails to, the union matches every topic. */
  #stored(needsUnion: boolean): readonly Publication[] | undefined {
    const { retained } = this.#mqtt
    if (retained.sharing?.view === undefined) {
      this.#found = undefined
      return retained.match(`${INTEREST_TOPIC}/+`)
    }
    if (this.#isQuerying) return this.#found
    this.#isQuerying = true
    void retained.sharing
      .matchElsewhere(`${INTEREST_TOPIC}/${needsUnion ? '+' : this.#ports.nodeId}`)
      .then(found => {
        this.#found = found
        this.#isQuerying = false
      })
    return this.#found
  }

  #read(message: Publication): NodeId {
    const { topic, stamp } = message
    const nodeId = topic.slice(INTEREST_TOPIC.length + 1)
    const known = this.#announced.get(nodeId)
    if (known !== undefined && known.time === stamp?.time) return nodeId
    // The previous summary stays in use while a large payload is fetched from another node.
    const announcement: Announcement = { time: stamp?.time, summary: known?.summary }
    this.#set(nodeId, announcement)
    const take = (whole: Publication | undefined): void => {
      if (this.#announced.get(nodeId) !== announcement) return
      // If the fetch failed, the announcement is removed, so that the next step retries.
      this.#set(nodeId, whole && { ...announcement, summary: InterestSummary.decode(whole.payload) })
    }
    const { retained } = this.#mqtt
    if (retained.sharing?.view === undefined) retained.complete(topic, take)
    else retained.sharing.complete(message as RetainedEntry, take)
    return nodeId
  }

  #set(nodeId: NodeId, announcement: Announcement | undefined): void {
    if (announcement === undefined) this.#announced.delete(nodeId)
    else this.#announced.set(nodeId, announcement)
    this.#union = undefined
  }

  #deleteIfRetired(nodeId: NodeId, announcement: Announcement): void {
    const nowMs = this.#ports.clock.now()
    if (this.#ports.nodes().includes(nodeId)) announcement.retiredAtMs = undefined
    else announcement.retiredAtMs ??= nowMs
    const isDue = nowMs - (announcement.retiredAtMs ?? nowMs) >= REMOVAL_DELAY_MS
    if (isDue && this.#ports.isClusterComplete()) this.#publish(nodeId, '')
  }

  #publish(nodeId: NodeId, text: string): void {
    this.#mqtt.publications.publish(brokerMessage(`${INTEREST_TOPIC}/${nodeId}`, text, 1, true))
  }
}
