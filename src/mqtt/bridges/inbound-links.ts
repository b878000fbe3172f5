/** Accepts links from other clusters and sends them this cluster's topic filters. Idle if no link is declared. */
import { isLink, type LinkDefinition } from '../../../core/ports/bridges.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { InterestListener } from '../../../core/ports/routing.ts'
import { effectiveUsername, type AuthenticatedConnection } from '../connection/credential-check.ts'
import { reason } from '../reason-codes.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import { ClusterInterest, type ClusterInterestPorts, type InterestBroker } from './cluster-interest.ts'
import { greeting, LINK_VERSION } from './link-protocol.ts'
import { LinkReceiver, type LinkConnection } from './link-receiver.ts'
import type { Closable } from '../connection/connection-roles.ts'

type InboundConnection = LinkConnection & AuthenticatedConnection & Closable

const STEP_INTERVAL_MS = 200

interface InboundLinkPorts extends ClusterInterestPorts {
  readonly cluster: string
  /** Called when the result of `isLinkUser` may have changed. */
  onUsersChanged(): void
}

export class InboundLinks {
  readonly #ports: InboundLinkPorts
  readonly #connections = new Set<InboundConnection>()
  #users: ReadonlySet<string | undefined> = new Set()
  #mqtt: InterestBroker | undefined
  #running: { readonly interest: ClusterInterest; readonly timer: Timer } | undefined

  constructor(ports: InboundLinkPorts) {
    this.#ports = ports
  }

  /** Returns a listener that passes subscription changes to `next` and to this node's summary. */
  tap(next: InterestListener): InterestListener {
    return {
      added: filter => {
        next.added(filter)
        this.#running?.interest.own?.added(filter)
      },
      addedExact: (prefix, suffixes) =>
        this.#running === undefined && next.addedExact?.(prefix, suffixes) === true,
      exceedsShare: (tenant, filter, group) => next.exceedsShare?.(tenant, filter, group) === true,
      removed: (filter, mayReturn) => {
        next.removed(filter, mayReturn)
        this.#running?.interest.own?.removed()
      },
      groupChanged: (group, filter, members, connected, isStalled) => {
        next.groupChanged(group, filter, members, connected, isStalled)
        this.#running?.interest.own?.groupChanged(group, filter, members)
      },
    }
  }

  /** Call when the node begins to serve. */
  start(mqtt: InterestBroker): void {
    this.#mqtt = mqtt
    this.declarationsChanged()
  }

  /** True if a link accepts this authenticated user. */
  isLinkUser(username: string | undefined): boolean {
    return username !== undefined && this.#users.has(username)
  }

  declarationsChanged(): void {
    if (this.#mqtt === undefined) return
    const before = this.#users
    this.#users = new Set(this.#links().map(({ acceptUser }) => acceptUser))
    if (this.#users.symmetricDifference(before).size > 0) this.#ports.onUsersChanged()
    for (const connection of this.#connections) {
      const fault = this.#authorize(connection, connection.link?.remoteCluster)
      if (fault !== undefined) connection.disconnect(reason.administrativeAction, fault)
    }
    this.#running?.interest.own?.pollQueues()
    if (this.#links().length === 0) {
      this.#running?.interest.withdraw()
      this.#running?.timer.cancel()
      this.#running = undefined
      this.#connections.clear()
    } else if (this.#running === undefined) {
      const interest = new ClusterInterest(this.#ports, this.#mqtt)
      const timer = this.#ports.clock.repeat(STEP_INTERVAL_MS, () => this.#step(interest))
      this.#running = { interest, timer }
    }
  }

  stop(): void {
    this.#mqtt = undefined
    this.#running?.timer.cancel()
  }

  /** Accepts an authenticated connection as a link, or returns a refusal. `offered` is CONNECT's link property. */
  accept(connection: InboundConnection, offered: string): PacketFault | undefined {
    const { cluster } = this.#ports
    const [version, from = '', to] = offered.split(' ')
    const refusal = (detail: string): PacketFault => ({ reasonCode: reason.notAuthorized, detail })
    if (version !== LINK_VERSION) return refusal(`this cluster supports link version ${LINK_VERSION}`)
    if (from === cluster)
      return refusal('the link leads to its own cluster, or both clusters have the same node.cluster')
    if (to !== cluster) return refusal(`this cluster is ${cluster}; name the link after it`)
    const fault = this.#authorize(connection, from)
    if (fault !== undefined) return refusal(fault)
    connection.link = new LinkReceiver(connection, from, greeting(cluster, from))
    this.#connections.add(connection)
    return undefined
  }

  #authorize(connection: InboundConnection, remoteCluster: string | undefined): string | undefined {
    const acceptUser = this.#links().find(({ name }) => name === remoteCluster)?.acceptUser
    if (acceptUser !== undefined && acceptUser === effectiveUsername(connection)) return undefined
    return `${this.#ports.cluster} needs a link that is named after the connecting cluster and has this user as acceptUser`
  }

  #links(): LinkDefinition[] {
    return Array.from(this.#ports.queues(), ({ connector }) => connector).filter(isLink)
  }

  #step(interest: ClusterInterest): void {
    interest.step(this.#connections.size > 0)
    for (const connection of this.#connections) {
      if (connection.state === 'closed') this.#connections.delete(connection)
      else connection.link?.sendInterest(interest.encoded)
    }
  }
}
