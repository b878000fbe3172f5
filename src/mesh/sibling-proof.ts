import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import type { PeerChannel } from '../../core/ports/peer-transport.ts'
import { peerChannels } from './hello-codec.ts'

const CHALLENGE_BYTES = 32
const PROOF_BYTES = 32

/** Identifies the channel and the dialling node of a socket between two nodes on the same machine. */
export interface SiblingCall {
  readonly channel: PeerChannel
  readonly peerId: string
}

/** Derives the machine's public name from the secret, without revealing the secret. */
export function machineName(secret: string): string {
  return createHmac('sha256', secret).update('machine').digest('hex').slice(0, 32)
}

export function newChallenge(): Uint8Array {
  return randomBytes(CHALLENGE_BYTES)
}

/** Returns the caller's response to a challenge (WIRE.md), and the proof that it expects in return. */
export function encodeCall(
  secret: string,
  { channel, peerId }: SiblingCall,
  challenge: Uint8Array,
): { readonly frame: Uint8Array; readonly expected: Uint8Array } {
  const body = Buffer.concat([
    Uint8Array.of(peerChannels.indexOf(channel)),
    newChallenge(),
    Buffer.from(peerId),
  ])
  return {
    frame: Buffer.concat([prove(secret, 'caller', challenge, body), body]),
    expected: prove(secret, 'called', challenge, body),
  }
}

/** Returns undefined unless the frame proves knowledge of the secret. `answer` is the proof to send back. */
export function decodeCall(
  secret: string,
  frame: Uint8Array,
  challenge: Uint8Array,
): (SiblingCall & { readonly answer: Uint8Array }) | undefined {
  const body = frame.subarray(PROOF_BYTES)
  const channel = peerChannels[body[0] ?? -1]
  if (channel === undefined || body.length <= 1 + CHALLENGE_BYTES) return undefined
  if (!isProof(frame.subarray(0, PROOF_BYTES), prove(secret, 'caller', challenge, body))) return undefined
  const peerId = Buffer.from(body.subarray(1 + CHALLENGE_BYTES)).toString()
  return { channel, peerId, answer: prove(secret, 'called', challenge, body) }
}

export function isProof(given: Uint8Array, expected: Uint8Array): boolean {
  return given.length === expected.length && timingSafeEqual(given, expected)
}

function prove(
  secret: string,
  end: 'caller' | 'called',
  challenge: Uint8Array,
  body: Uint8Array,
): Uint8Array {
  return createHmac('sha256', secret).update(end).update(challenge).update(body).digest()
}
