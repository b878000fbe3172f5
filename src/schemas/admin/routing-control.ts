import type { QoS } from '../../../core/qos.ts'
import type { ParsedInputOf } from './operation.ts'
import type { ExplanationView, HoldersView, NodeRecipientsView, RoutesView, routingOps } from './routing.ts'

export type Explanation = Omit<ExplanationView, 'nodeId'>
export type LocalRecipient = Explanation['local']['clients'][number]
export type RecipientNode = Explanation['nodes']['list'][number]
export type RouteReason = RecipientNode['reasons'][number]
export type GroupChoice = Explanation['groups']['list'][number]
export type RefusingGroup = NodeRecipientsView['refusingGroups'][number]
export type RouteTable = Omit<RoutesView, 'nodeId'>
export type NodeRoutes = RouteTable['nodes'][number]
export type FilterHolder = HoldersView['holders'][number]

/** A hypothetical message whose routing is explained without publishing it. */
export interface ExplainQuery {
  /** A valid topic name. */
  readonly topic: string
  readonly qos: QoS
  /** The publisher's client id, for No Local and sticky shared subscriptions; empty if unspecified. */
  readonly publisher: string
  /** The size of the payload. Default: 0. */
  readonly bytes?: number
}

export type RoutesQuery = ParsedInputOf<typeof routingOps.routes>

/** Operator queries about routing. They leave round-robin positions and route caches unchanged. */
export interface RoutingControl {
  /** Returns why a topic name is invalid, completing "the topic …", or undefined. Reserved topics count as valid. */
  topicFault(topic: string): string | undefined
  /** Like `topicFault`, for a filter, which may be shared. */
  filterFault(filter: string): string | undefined
  explain(query: ExplainQuery): Explanation
  /** Returns this member's part of `explain`. */
  recipients(query: ExplainQuery): Explanation['local']
  /** Returns the shared subscriptions in which none of this member's clients can take the message. */
  refusingGroups(query: ExplainQuery): RefusingGroup[]
  /** Returns whether the ACL allows the publisher the topic, or undefined unless its session is on this member. */
  allowsPublisher(query: ExplainQuery): boolean | undefined
  /** Returns why the message is too large to be published on this member, or undefined. */
  sizeFault(query: ExplainQuery): string | undefined
  routes(query: RoutesQuery): RouteTable
  /** Returns the nodes subscribed to exactly this filter, which must be valid. */
  holders(filter: string): readonly FilterHolder[]
}
