import { networkOf, networksWith } from '../../bans/ban-targets.ts'
import { addressOf } from '../../../core/address-of.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { LocalSession } from '../../../core/ports/operator/node-control.ts'
import type { SessionQuery } from '../../schemas/admin/node-control.ts'

interface ListableSessions {
  /** A live iterator: when resumed, it continues over the sessions that exist then. */
  held(): Iterable<{ readonly clientId: ClientId; readonly isConnected: boolean }>
  describe(clientId: ClientId): LocalSession | undefined
}

/** The items of a listing of sessions; see `Listings`. */
export function* matchingSessions(
  source: ListableSessions,
  query: SessionQuery,
): Generator<LocalSession | undefined> {
  const { prefix, connected } = query
  const matches = detailsMatcher(query)
  for (const { clientId, isConnected } of source.held()) {
    if (queueNameOf(clientId) !== undefined) continue // queues are listed by `grapevine queues`
    const isWanted = clientId.startsWith(prefix) && (connected ?? isConnected) === isConnected
    const session = isWanted ? source.describe(clientId) : undefined
    yield session !== undefined && matches(session) ? session : undefined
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
