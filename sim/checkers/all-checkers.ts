import { revocationHolds, tenantsAreIsolated } from './access.ts'
import { acknowledgedMeansKept } from './acknowledged-means-kept.ts'
import { staysAvailable } from './availability.ts'
import { backToBaseline } from './back-to-baseline.ts'
import type { Checker, Exemption, Outcome, Violation } from './checker.ts'
import { comesToRest } from './comes-to-rest.ts'
import { connectorsDeliver } from './connectors-deliver.ts'
import { damageIsDetected } from './damage-detected.ts'
import { deviceStatusIsCorrect } from './device-status.ts'
import { backlogsShareTheDisk } from './disk-share.ts'
import { noNeedlessDuplicates } from './duplicates.ts'
import { exactlyOnce } from './exactly-once.ts'
import { expires } from './expiry.ts'
import { fencesItself } from './fences-itself.ts'
import { flowControlHolds } from './flow-control.ts'
import { lastConnectWins } from './last-connect-wins.ts'
import { lastValueIsStored, onlyStoredWritesRepeat } from './last-value.ts'
import { lossesAreRecorded } from './losses-recorded.ts'
import { noPhantoms } from './no-phantoms.ts'
import { oneOwner } from './one-owner.ts'
import { inOrder } from './order.ts'
import { pauseEvictsNobody } from './pause-evicts-nobody.ts'
import { isRegistered } from './registered.ts'
import { replacedConsumersReceive } from './replaced-consumers.ts'
import { retainedConverges } from './retained-converges.ts'
import { retainedInOrder, retainedSurvives } from './retained-values.ts'
import { sessionPresentIsTrue } from './session-present.ts'
import { sharedGroupsServe } from './shared-groups.ts'
import { unsubackStops } from './unsuback-stops.ts'
import { willsFire } from './wills.ts'
import { workIsDone } from './work-is-done.ts'

const checkers: Readonly<Record<string, Checker>> = {
  'acknowledged-means-kept': acknowledgedMeansKept,
  'losses-recorded': lossesAreRecorded,
  'no-phantoms': noPhantoms,
  'exactly-once': exactlyOnce,
  duplicates: noNeedlessDuplicates,
  order: inOrder,
  'one-owner': oneOwner,
  'last-connect-wins': lastConnectWins,
  'session-present': sessionPresentIsTrue,
  'unsuback-stops': unsubackStops,
  'retained-converges': retainedConverges,
  'retained-survives': retainedSurvives,
  'retained-order': retainedInOrder,
  'last-value': lastValueIsStored,
  'retained-repeats': onlyStoredWritesRepeat,
  wills: willsFire,
  'device-status': deviceStatusIsCorrect,
  'shared-groups': sharedGroupsServe,
  'replaced-consumers': replacedConsumersReceive,
  'flow-control': flowControlHolds,
  expiry: expires,
  'fences-itself': fencesItself,
  'pause-evicts-nobody': pauseEvictsNobody,
  registered: isRegistered,
  'work-is-done': workIsDone,
  'connectors-deliver': connectorsDeliver,
  'disk-share': backlogsShareTheDisk,
  'revocation-holds': revocationHolds,
  'tenants-isolated': tenantsAreIsolated,
  'damage-detected': damageIsDetected,
  availability: staysAvailable,
  'back-to-baseline': backToBaseline,
  'comes-to-rest': comesToRest,
}

export interface FoundViolation extends Violation {
  readonly checker: string
}

/** Returns the violations found by all checkers, in time order. */
export function check(
  outcome: Outcome,
  onExempt?: (exemption: Exemption) => void,
): readonly FoundViolation[] {
  return Object.entries(checkers)
    .flatMap(([checker, find]) => find(outcome, onExempt).map(violation => ({ ...violation, checker })))
    .sort((a, b) => a.atMs - b.atMs)
}
