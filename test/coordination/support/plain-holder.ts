import type { ClientId } from '../../../core/ids.ts'
import type { SessionPorts } from '../../../core/ports/session-ownership.ts'

type Overrides = { readonly [Port in keyof SessionPorts]?: Partial<SessionPorts[Port]> }

/** Session ports without session state: a migration transfers only the ownership. */
export function plainHolder(
  surrender: (clientId: ClientId) => void,
  overrides: Overrides = {},
): SessionPorts {
  return {
    held: {
      surrender,
      renew() {},
      expiryOf: () => undefined,
      willOf: () => undefined,
      willTaken() {},
      whenWillSettled: (_, action) => action(),
      expectConfirmation() {},
      hasNewerConnection: () => false,
      hadNewerConnection: () => false,
      isConfirmationOutdated: () => false,
      unclaimed: () => [],
      isUnclaimed: () => false,
      leaving: () => [],
      ...overrides.held,
    },
    departures: {
      mayHandOver: () => true,
      freeze: () => 'nothing',
      isLeaving: () => false,
      handedOver() {},
      thaw() {},
      tail: () => ({ messages: [], hasMore: false }),
      tailStored() {},
      leaveGroups() {},
      whenFlushed() {},
      withdraw() {},
      forget() {},
      close() {},
      ...overrides.departures,
    },
    arrivals: {
      mayArrive: () => true,
      begin() {},
      stage: () => true,
      discard() {},
      whenStaged(_clientId, done) {
        done(true)
      },
      ...overrides.arrivals,
    },
    tails: {
      take: () => 'gone',
      whenStored(done) {
        done()
      },
      onRouted() {},
      adopt: () => Promise.resolve(false),
      ...overrides.tails,
    },
  }
}
