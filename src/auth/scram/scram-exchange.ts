/**
 * The server side of one SCRAM-SHA-256 exchange (RFC 5802, RFC 7677) without channel binding: client-first,
 * server-first, client-final, server-final. Each step is synchronous and cheap, because the client derives the key.
 *
 * A single exchange does not reveal whether a user exists: an unknown user gets a normal challenge and fails at the proof, like a wrong
 * password. An exchange succeeds at most once, and only for a proof over exactly its own messages.
 */
import { hash, timingSafeEqual } from 'node:crypto'
import type {
  AuthenticationExchange,
  AuthenticationOutcome,
} from '../../../core/ports/enhanced-authentication.ts'
import { saslPrepared } from './saslprep.ts'
import { parseClientFinal, parseClientFirst } from './scram-messages.ts'
import { hmacSha256, type ScramVerifier } from './scram-verifier.ts'

/** MQTT 5 section 2.4: Not authorized. */
const NOT_AUTHORIZED = 0x87
const NAME_LENGTH_IN_LOG = 64

export interface FoundVerifier {
  readonly verifier: ScramVerifier
  /** False for the decoy verifier of an unknown user, which no proof matches. */
  readonly isKnown: boolean
}

interface Challenge {
  readonly username: string
  readonly found: FoundVerifier
  readonly gs2Header: string
  /** The client nonce followed by the server nonce. */
  readonly nonce: string
  /** `client-first-message-bare "," server-first-message`. */
  readonly messages: string
}

/**
 * `serverNonce` must be unpredictable, unique, and printable ASCII without commas. `find` receives a
 * SASLprep-normalized name and must return a verifier for any name.
 */
export function scramExchange(
  serverNonce: string,
  find: (username: string) => FoundVerifier,
): AuthenticationExchange {
  let next: 'new' | 'over' | Challenge = 'new'
  return {
    step(data, done) {
      const state = next
      next = 'over'
      if (state === 'over') return done(failure('the exchange is over'))
      if (data === undefined) return done(failure('a SCRAM message is missing'))
      done(state === 'new' ? challenge(data) : verify(state, data))
    },
  }

  function challenge(data: Uint8Array): AuthenticationOutcome {
    const first = parseClientFirst(data)
    if (typeof first === 'string') return failure(first)
    const username = saslPrepared(first.username)
    if (username === undefined) return failure('the user name has prohibited characters')
    const { authorizationId, gs2Header, bare } = first
    if (authorizationId !== undefined && saslPrepared(authorizationId) !== username) {
      return failure(`user ${inLog(username)} asks to act as ${inLog(authorizationId)}`)
    }
    const found = find(username)
    const { salt, iterations } = found.verifier
    const nonce = first.nonce + serverNonce
    const serverFirst = `r=${nonce},s=${Buffer.from(salt).toString('base64')},i=${iterations}`
    next = { username, found, gs2Header, nonce, messages: `${bare},${serverFirst}` }
    return { type: 'continue', data: Buffer.from(serverFirst) }
  }
}

function verify(challenge: Challenge, data: Uint8Array): AuthenticationOutcome {
  const final = parseClientFinal(data)
  if (typeof final === 'string') return failure(final)
  const { username, found, gs2Header, nonce, messages } = challenge
  if (!Buffer.from(gs2Header).equals(final.channelBinding)) return failure('the GS2 header was changed')
  if (final.nonce !== nonce) return failure('the nonce is not that of this exchange')
  const { storedKey, serverKey } = found.verifier
  const authMessage = `${messages},${final.withoutProof}`
  const signature = hmacSha256(storedKey, authMessage)
  const clientKey = final.proof.map((byte, index) => byte ^ (signature[index] ?? 0))
  const serverSignature = hmacSha256(serverKey, authMessage)
  const isProof = timingSafeEqual(hash('sha256', clientKey, 'buffer'), storedKey)
  if (!found.isKnown) return failure(`there is no user ${inLog(username)}`)
  if (!isProof) return failure(`wrong password of user ${inLog(username)}`)
  const answer = Buffer.from(`v=${serverSignature.toString('base64')}`)
  return { type: 'success', username, data: answer, proof: found.verifier }
}

function failure(detail: string): AuthenticationOutcome {
  return { type: 'failure', reasonCode: NOT_AUTHORIZED, detail }
}

function inLog(name: string): string {
  return JSON.stringify(name.length > NAME_LENGTH_IN_LOG ? `${name.slice(0, NAME_LENGTH_IN_LOG)}…` : name)
}
