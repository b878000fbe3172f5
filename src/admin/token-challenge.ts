/**
 * How a command signs in with a node's generated token without sending it. Any account can listen on a loopback port while the node is
 * down.
 *
 * The node's 401 response names the token file and a nonce, which is new at each start. The command reads the file, and sends an HMAC
 * of the nonce and of the address that it connects to. A server at another address cannot relay that proof, and a server that takes
 * over the node's address gets a proof for a nonce that is no longer valid.
 */
import { createHmac, randomBytes } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'

/** Holds a `TokenChallenge`, encoded like a query string. */
export const CHALLENGE_HEADER = 'grapevine-token-challenge'

export interface TokenChallenge {
  /** Absolute path of the token file. */
  readonly file: string
  readonly nonce: string
  /** An IP address on which the node listens. */
  readonly address: string
}

const TOKEN_SYNTAX = /^gva_[0-9a-f]{64}$/
const FILE_BYTES_MAX = 128

export function newToken(): string {
  return `gva_${randomBytes(32).toString('hex')}`
}

/**
 * Returns undefined for any other content, because the path may come from a server that is not a node. Rejects if the file is unreadable.
 */
export async function readToken(file: string): Promise<string | undefined> {
  const stats = await stat(file)
  if (!stats.isFile() || stats.size === 0 || stats.size > FILE_BYTES_MAX) return undefined
  const token = (await readFile(file, 'utf8')).trim()
  return TOKEN_SYNTAX.test(token) ? token : undefined
}

/** Returns a bearer token that is valid only at this address, and only until the node stops. */
export function tokenProof(token: string, nonce: string, address: string, port: number): string {
  return createHmac('sha256', token)
    .update(JSON.stringify([nonce, address, port]))
    .digest('hex')
}

export function formatChallenge(challenge: TokenChallenge): string {
  return new URLSearchParams({ ...challenge }).toString()
}

export function parseChallenge(header: unknown): TokenChallenge | undefined {
  if (typeof header !== 'string') return undefined
  const { file, nonce, address } = Object.fromEntries(new URLSearchParams(header))
  return file && nonce && address ? { file, nonce, address } : undefined
}
