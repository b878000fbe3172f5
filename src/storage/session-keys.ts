import { decimal } from '../../core/decimal.ts'
import type { ClientId } from '../../core/ids.ts'
import type { MessageId } from '../../core/publication.ts'
import { corrupt } from './record-seal.ts'

/*
 * Key layout of the session journal, in sort order:
 *
 *   session/<client>/0                   the session
 *   session/<client>/1/<filter>          a subscription
 *   session/<client>/1/##                all subscriptions as one list, instead of a row for each; `##` is not a valid filter
 *   session/<client>/2/<position>        a queued or released message; 16 decimal digits, so that keys sort by position
 *   session/<client>/3/<packet id>       a received QoS 2 packet identifier, decimal
 *   session/<client>/4                   the will
 *   session/<client>/5/<inc>-<number>    the decimal id of a delivered message that may arrive again
 *   session/<client>/~0 … ~5             the same rows in the second slot; the third slot uses ~~, and so on
 *
 * The active session, a staged session (one that is migrating here), each set of orphaned shared-subscription messages and each deleted
 * session's remaining messages occupy separate slots; the record at 0 says which is which. Activating a staged session, orphaning the
 * messages of an ended one, or replacing a session therefore rewrites no messages.
 *
 * `<client>` is the client id percent-encoded: it contains no `/`, so each client's keys are contiguous and never a prefix of
 * another client's. The filter is the rest of the key, unescaped.
 */

export const SESSIONS_PREFIX = 'session/'

/** Takes the place of the filter in the key of a subscription list. */
export const LIST_FILTER = '##'

const POSITION_DIGITS = 16
/** Indexed by the number of digits in a position: the part of its key between the client's prefix and those digits. */
const QUEUED_INFIXES = Array.from({ length: POSITION_DIGITS + 1 }, (_, digits) =>
  '2/'.padEnd(2 + POSITION_DIGITS - digits, '0'),
)
const KEY =
  /^session\/([^/]*)\/(~*)(?:(0)|1\/([^]+)|2\/([0-9]{16})|3\/([0-9]{1,5})|(4)|5\/([0-9]{1,16})-([0-9]{1,16}))$/

/** The key of a session in the first slot whose client id needs no encoding. */
const PLAIN_SESSION_KEY = /^session\/[\w.-]*\/0$/

/** Separates the sessions stored under one client id: '' for the first, '~' for the second, '~~' for the third, and so on. */
export type Slot = string

export type SessionKey = { readonly clientId: ClientId; readonly slot: Slot } & (
  | { readonly type: 'session' }
  | { readonly type: 'subscription'; readonly filter: string }
  | { readonly type: 'queued'; readonly position: number }
  | { readonly type: 'received'; readonly packetId: number }
  | { readonly type: 'will' }
  | { readonly type: 'known'; readonly id: MessageId }
)

export function clientPrefix(clientId: ClientId, slot: Slot = ''): string {
  return `${SESSIONS_PREFIX}${encodeURIComponent(clientId)}/${slot}`
}

export function sessionKey(prefix: string): string {
  return `${prefix}0`
}

export function subscriptionKey(prefix: string, filter: string): string {
  return `${prefix}1/${filter}`
}

export function subscriptionListKey(prefix: string): string {
  return subscriptionKey(prefix, LIST_FILTER)
}

/** Returns the filter if `key` is a subscription key under that prefix. Much cheaper than `parseKey`. */
export function filterOfKey(prefix: string, key: string): string | undefined {
  const isSubscription = key.length > prefix.length + 2 && key.startsWith('1/', prefix.length)
  return isSubscription && key.startsWith(prefix) ? key.slice(prefix.length + 2) : undefined
}

export function queuedKey(prefix: string, position: number): string {
  const digits = decimal(position)
  return prefix + (QUEUED_INFIXES[digits.length] as string) + digits
}

/** Returns the exclusive upper bound of the keys of a session's queued messages. */
export function queueEnd(prefix: string): string {
  return `${prefix}2/:`
}

export function queuedPosition(key: string): number {
  return Number(key.slice(-POSITION_DIGITS))
}

export function receivedKey(prefix: string, packetId: number): string {
  return `${prefix}3/${packetId}`
}

export function willKey(prefix: string): string {
  return `${prefix}4`
}

export function knownKey(prefix: string, { incarnation, number }: MessageId): string {
  return `${prefix}5/${incarnation}-${number}`
}

/** Returns the client id if `key` is the commonest kind of session key, which is then `clientPrefix` + `0`. Cheaper than `parseKey`. */
export function clientOfPlainKey(key: string): ClientId | undefined {
  // Decoding copies the id. A slice would keep the key in memory.
  return PLAIN_SESSION_KEY.test(key) ? decodeURIComponent(key.slice(SESSIONS_PREFIX.length, -2)) : undefined
}

/** Parses a key of the session journal. Throws `GrapevineError` STORE_CORRUPT if it is malformed. */
export function parseKey(key: string): SessionKey {
  const match = KEY.exec(key)
  if (match === null) throw corrupt(key, 'its key is malformed')
  const clientId = decodeClientId(key, match[1] ?? '')
  const slot = match[2] ?? ''
  if (match[4] !== undefined) return { clientId, slot, type: 'subscription', filter: match[4] }
  if (match[5] !== undefined) return { clientId, slot, type: 'queued', position: Number(match[5]) }
  if (match[6] !== undefined) return { clientId, slot, type: 'received', packetId: Number(match[6]) }
  if (match[8] !== undefined) {
    const id = { incarnation: Number(match[8]), number: Number(match[9]) }
    return { clientId, slot, type: 'known', id }
  }
  return { clientId, slot, type: match[7] === undefined ? 'session' : 'will' }
}

function decodeClientId(key: string, encoded: string): ClientId {
  try {
    return decodeURIComponent(encoded)
  } catch {
    throw corrupt(key, 'its key is malformed')
  }
}
