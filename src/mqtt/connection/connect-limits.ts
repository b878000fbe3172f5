/** Per-node limits on open connections by user and address, and on connect rates by user, address and client id. */
import { addressOf } from '../../../core/address-of.ts'
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { RateLimit } from '../../../core/rate-limit.ts'
import { RecentMap } from '../../../core/collections/recent-map.ts'
import type { ClientLimits } from '../mqtt-options.ts'
import { reason } from '../reason-codes.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import { FlappingClients } from './flapping-clients.ts'
import type { BacklogTotal } from './input-backlog.ts'
import { PublishAllowances } from './publish-allowances.ts'
import type { ClientIdentity } from './connection-roles.ts'

/** Enforces the connection limits and connect rates of `ClientLimits`. It tracks clients only for the limits that are configured. */
export class ConnectLimits {
  readonly backlogTotal: BacklogTotal = { bytes: 0 }
  /** Undefined unless a publish rate limit is configured. */
  #publishAllowances: PublishAllowances | undefined
  /** For the tenants that have a rate limit of their own, by that rate. */
  readonly #tenantAllowances = new Map<number, PublishAllowances>()
  readonly #clock: Clock
  #limits: ClientLimits | undefined
  #addressRates: RecentMap<RateLimit> | undefined
  #userRates: RecentMap<RateLimit> | undefined
  #flapping: FlappingClients | undefined
  /** Number of open network connections by address; tracked only if `addressConnectionsMax` is set. */
  readonly #addresses = new Map<string, number>()
  /** Connections by authenticated user and client id, if `userConnectionsMax` is set. A client id has several during a takeover. */
  readonly #users = new Map<string, Map<ClientId, Set<ClientIdentity>>>()

  constructor(clock: Clock, given: ClientLimits | undefined) {
    this.#clock = clock
    if (given !== undefined) this.set(given, [])
  }

  /** Replaces the limits. Rates and flapping bans start afresh. Open connections count towards the quotas, but stay open. */
  set(given: ClientLimits, connections: Iterable<ClientIdentity>): void {
    const clock = this.#clock
    this.#limits = given
    const rates = (perSecond: number): RecentMap<RateLimit> | undefined =>
      perSecond === 0
        ? undefined
        : new RecentMap(limits.recentClientsMin, () => new RateLimit(clock, perSecond, perSecond))
    this.#addressRates = rates(given.addressConnectsPerSecond)
    this.#userRates = rates(given.userConnectsPerSecond)
    this.#flapping = given.flappingBanMs > 0 ? new FlappingClients(clock, given) : undefined
    const isRateLimited = given.publishesPerSecond + given.publishBytesPerSecond > 0
    this.#publishAllowances = isRateLimited ? new PublishAllowances(clock, given) : undefined
    this.#tenantAllowances.clear()
    this.#addresses.clear()
    this.#users.clear()
    for (const connection of connections) {
      const { stream, username, clientId = '' } = connection
      if (given.addressConnectionsMax > 0) this.open(stream, Infinity)
      if (given.userConnectionsMax > 0 && username !== undefined)
        this.#addToUser(username, clientId, connection, Infinity)
    }
  }

  /** `publishesPerSecond` is the rate of the client's tenant, if it has one. Returns undefined if no rate limit applies. */
  allowancesFor(publishesPerSecond: number | undefined): PublishAllowances | undefined {
    if (publishesPerSecond === undefined || this.#limits === undefined) return this.#publishAllowances
    if (!this.#tenantAllowances.has(publishesPerSecond))
      this.#tenantAllowances.set(
        publishesPerSecond,
        new PublishAllowances(this.#clock, { ...this.#limits, publishesPerSecond }),
      )
    return this.#tenantAllowances.get(publishesPerSecond)
  }

  get refusesExcess(): boolean {
    return this.#limits?.publishExcess === 'refuse'
  }

  /** Counts a new connection. Returns false, without counting it, if its address has reached the limit. */
  open(
    from: Pick<ByteStream, 'remote' | 'isInProcess'>,
    max = this.#limits?.addressConnectionsMax ?? 0,
  ): boolean {
    if (max === 0 || from.isInProcess === true) return true
    const address = addressOf(from.remote)
    const count = this.#addresses.get(address) ?? 0
    if (count >= max) return false
    this.#addresses.set(address, count + 1)
    return true
  }

  /** Returns the reason to refuse a CONNECT for the rate of its client id or address, if any. */
  faultOf(
    clientId: ClientId | undefined,
    from: { readonly remote: string } | undefined,
  ): PacketFault | undefined {
    if (clientId !== undefined && this.#flapping?.isBanned(clientId) === true)
      return rateExceeded('flappingBanMs')
    if (from !== undefined && this.#addressRates?.get(addressOf(from.remote)).take(1) === false)
      return rateExceeded('addressConnectsPerSecond')
    return undefined
  }

  /** Returns the reason to refuse an authenticated client, if any. Otherwise counts the connection for its user. */
  admit(connection: ClientIdentity, clientId: ClientId): PacketFault | undefined {
    const { username } = connection
    if (username !== undefined && this.#userRates?.get(username).take(1) === false)
      return rateExceeded('userConnectsPerSecond')
    if (username === undefined || this.#addToUser(username, clientId, connection)) return undefined
    return { reasonCode: reason.quotaExceeded, detail: 'more connections than limits.userConnectionsMax' }
  }

  connected(clientId: ClientId): void {
    this.#flapping?.connected(clientId)
  }

  left(clientId: ClientId): void {
    this.#flapping?.left(clientId)
  }

  closed(connection: ClientIdentity): void {
    const { clientId = '', username = '' } = connection
    const address = this.#addresses.size > 0 ? addressOf(connection.remote) : ''
    const count = this.#addresses.get(address)
    if (count === 1) this.#addresses.delete(address)
    else if (count !== undefined) this.#addresses.set(address, count - 1)
    const ofUser = this.#users.get(username)
    const ofClient = ofUser?.get(clientId)
    ofClient?.delete(connection)
    if (ofUser === undefined || ofClient?.size !== 0) return
    ofUser.delete(clientId)
    if (ofUser.size === 0) this.#users.delete(username)
  }

  /** Returns false if the user has reached the limit. A takeover of the same client id is not counted twice. */
  #addToUser(
    username: string,
    clientId: ClientId,
    connection: ClientIdentity,
    max = this.#limits?.userConnectionsMax ?? 0,
  ): boolean {
    if (max === 0) return true
    const ofUser = this.#users.get(username) ?? new Map<ClientId, Set<ClientIdentity>>()
    if (ofUser.size >= max && !ofUser.has(clientId)) return false
    this.#users.set(username, ofUser.set(clientId, (ofUser.get(clientId) ?? new Set()).add(connection)))
    return true
  }
}

function rateExceeded(key: keyof ClientLimits): PacketFault {
  return { reasonCode: reason.connectionRateExceeded, detail: `connects too often: see limits.${key}` }
}
