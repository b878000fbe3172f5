import type { CoordinationKeys } from '../../coordination/records/keys.ts'
import { OwnedSessions } from '../../coordination/claims/owned-sessions.ts'
import { SessionClaims } from '../../coordination/claims/session-claims.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { Random } from '../../core/ports/random.ts'

export const silent: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => silent }

interface StandaloneClaimsComponents {
  readonly store: CoordinationStore
  readonly clock: Clock
  readonly random: Random
  readonly keys: CoordinationKeys
  readonly nodeId: string
  readonly incarnation: number
}

/** Registers a member key and returns a `SessionClaims` with stubbed peers and sessions, so that a claim involves only the store. */
export async function standaloneClaims(components: StandaloneClaimsComponents): Promise<SessionClaims> {
  const { store, keys, nodeId, incarnation } = components
  await store.transact({
    compare: [],
    success: [{ type: 'put', key: keys.member(nodeId, incarnation), value: new Uint8Array(1) }],
    failure: [],
  })
  const claims = new SessionClaims({
    ...components,
    logger: silent,
    owned: new OwnedSessions({ logger: silent, clock: components.clock }),
    held: {
      surrender() {},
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
    },
    presence: { isActive: () => true, generation: 0 },
    membership: { isLive: () => false, withPending: () => [] },
    onOwnerLost: 'wait',
    ownerLostGraceMs: 10_000,
    pausedWithin: () => 0,
    isSettling: () => false,
    isAwaitingOwners: () => false,
    failureStatusOf: () => undefined,
    willPublisher: () => undefined,
    isFromBackup: () => false,
    isLinked: () => true,
    mayTakeFrom: () => true,
    isNearlyFull: () => false,
    isStaged: () => false,
    isLeaving: () => false,
    ask: () => Promise.resolve('unreachable'),
  })
  claims.start(incarnation, 1)
  return claims
}
