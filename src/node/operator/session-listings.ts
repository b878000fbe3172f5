import { networkOf, networksWith } from '../../bans/ban-targets.ts'
import { addressOf } from '../../../core/address-of.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { LocalSession } from '../../../core/ports/operator/node-control.ts'
import type { SessionQuery } from '../../schemas/admin/node-control.ts'
import type { Random } from '../../../core/ports/random.ts'
import { Listings } from './listings.ts'
import type { Page } from '../../../core/ports/operator/page.ts'

export interface ListableSessions {
  /** A live iterator: when resumed, it continues over the sessions that exist then. */
  held(): Iterable<{ readonly clientId: ClientId; readonly isConnected: boolean }>
  describe(clientId: ClientId): LocalSession | undefined
}

export class SessionListings {
  readonly #source: ListableSessions
  readonly #listings: Listings<LocalSession>

  constructor(source: ListableSessions, random: Random) {
    this.#source = source
    this.#listings = new Listings(random)
  }

  first(query: SessionQuery): Page<LocalSession> {
    return this.#listings.first(this.#matching(query), query.limit)
  }

  more(next: string): Page<LocalSession> | undefined {
    return this.#listings.more(next)
  }

  *#matching(query: SessionQuery): Generator<LocalSession | undefined> {
    const { prefix, connected } = query
    const matches = detailsMatcher(query)
    for (const { clientId, isConnected } of this.#source.held()) {
      if (queueNameOf(clientId) !== undefined) continue // queues are listed by `grapevine queues`
      const isWanted = clientId.startsWith(prefix) && (connected ?? isConnected) === isConnected
      const session = isWanted ? this.#source.describe(clientId) : undefined
      yield session !== undefined && matches(session) ? session : undefined
    }
  }
}

export function detailsMatcher({ limited, user, address }: SessionQuery): (session: LocalSession) => boolean {
  const network = networkOf({ by: 'address', value: address ?? '' })
  const networks = new Map(network && [[address, network]])
  const isAtAddress = (remote: string): boolean =>
    addressOf(remote) === address || networksWith({ remote }, networks).length > 0
  return session =>
    (limited !== true || session.limited) &&
    (user === undefined || session.username === user) &&
    (address === undefined || (session.remote !== undefined && isAtAddress(session.remote)))
}
