import { isNodeIdValue, type ClientId, type FencingToken, type NodeId } from '../../core/ids.ts'
import { isCount, listOf } from '../../core/json-value.ts'
import { userCheckOf, type UserCheck } from '../../core/user-binding.ts'
import { encodeRecord, parseRecord } from './json-record.ts'

/**
 * A request for a session. The claimant writes it to `handoff/<owner>/…` when it has no link to the session's owner:
 * typically about 200 B of JSON on the claimant's lease. The owner overwrites it with the answer.
 */
export interface HandoffRequest {
  readonly clientId: ClientId
  /** The owner's token, as read from the session record. */
  readonly token: FencingToken
  /** True if the claimant does not need the session state. */
  readonly cleanStart: boolean
  /** Nodes linked to the claimant; one of them may relay the session state. */
  readonly reaches: readonly NodeId[]
  /** Time since the CONNECT arrived. Undefined for a claim without a client. */
  readonly ageMs?: number | undefined
  /** True if the claimant would repeat the request after a `confirm`. */
  readonly canConfirm?: boolean
  readonly check?: UserCheck | undefined
}

const ANSWERS = ['consent', 'moved', 'retry', 'confirm', 'refused', 'bound'] as const

/**
 * `consent`: the owner has released the session and kept no state. `moved`: a third node has claimed it from the owner.
 * `retry`: the claimant's view is stale, or the session is being claimed or migrated; read the record again.
 * `confirm`: the request may have been delayed; repeat it if its client still waits.
 * `refused`: the session has state, and the owner is too busy or no third node confirmed claiming it.
 * `bound`: the session belongs to another user.
 */
export type HandoffAnswer = (typeof ANSWERS)[number]

/** A request lists at most this many linked nodes. */
const REACHES_MAX = 64
const isNodeList = listOf(isNodeIdValue, REACHES_MAX)

export function encodeHandoffRequest(request: HandoffRequest): Uint8Array {
  const { clientId, token, cleanStart, reaches, ageMs, canConfirm, check } = request
  const { epoch, revision } = token
  // The first nodes of a long list are the workers of a few machines, which the owner may not reach.
  const step = Math.ceil(reaches.length / REACHES_MAX)
  const sample = reaches.filter((_, index) => index % step === 0)
  const fields = { clientId, epoch, revision, cleanStart, reaches: sample, ageMs, canConfirm, ...check }
  return encodeRecord(fields).slice()
}

/** Returns undefined if the value is not a request: an answer, or another version's format. */
export function decodeHandoffRequest(value: Uint8Array): HandoffRequest | undefined {
  const { clientId, epoch, revision, cleanStart, reaches, ageMs, canConfirm, user, boundTo } =
    parseRecord(value) ?? {}
  if (typeof clientId !== 'string' || typeof cleanStart !== 'boolean') return undefined
  if (!isCount(epoch) || !isCount(revision) || !isNodeList(reaches)) return undefined
  const check = userCheckOf(user, boundTo)
  return {
    clientId,
    token: { epoch, revision },
    cleanStart,
    reaches,
    ageMs: isCount(ageMs) ? ageMs : undefined,
    canConfirm: canConfirm === true,
    ...(check && { check }),
  }
}

export function encodeHandoffAnswer(answer: HandoffAnswer): Uint8Array {
  return encodeRecord({ answer }).slice()
}

export function decodeHandoffAnswer(value: Uint8Array): HandoffAnswer | undefined {
  const { answer } = parseRecord(value) ?? {}
  return ANSWERS.find(candidate => candidate === answer)
}
