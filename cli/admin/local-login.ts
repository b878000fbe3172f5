import { isIPv6 } from 'node:net'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import { printable } from '../../core/logging/printable.ts'
import { readToken, tokenProof, type TokenChallenge } from '../../src/admin/token-challenge.ts'
import { AdminAccessError } from './connection-errors.ts'

const LOOPBACK_ADDRESS = /^(127(\.\d{1,3}){3}|::1)$/
const PATH_LENGTH_MAX = 4096

/** A bearer token, and the only URL that it may be sent to. */
export interface Login {
  readonly url: string
  readonly token: string | undefined
}

/**
 * Answers a node's challenge (see token-challenge.ts). Returns undefined unless `url` is on this machine. Throws if the token is
 * unreadable.
 */
export async function localLogin(url: string, challenge: TokenChallenge): Promise<Login | undefined> {
  const { file, nonce } = challenge
  const target = new URL(url)
  const isHttps = target.protocol === 'https:'
  const address = target.hostname === 'localhost' ? challenge.address : target.hostname.replace(/[[\]]/g, '')
  if (!LOOPBACK_ADDRESS.test(address)) return undefined
  // Another account can listen on the other address of `localhost`. With HTTPS, the certificate identifies the node, and needs the name.
  if (!isHttps) target.hostname = isIPv6(address) ? `[${address}]` : address
  const token = await readToken(file).catch((error: unknown) => {
    throw new AdminAccessError(
      `${url} requires the admin token in ${printable(file, PATH_LENGTH_MAX)}, which cannot be read (${systemErrorCode(error) ?? errorMessage(error)}); run this command as the node's user, or pass --token`,
    )
  })
  if (token === undefined) return undefined
  const port = Number(target.port || (isHttps ? 443 : 80))
  return { url: target.origin, token: tokenProof(token, nonce, address, port) }
}
