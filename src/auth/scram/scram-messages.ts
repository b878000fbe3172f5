/**
 * Parses the two SCRAM client messages (RFC 5802 section 7), without verifying the nonce or proof. Parsing is strict: valid UTF-8
 * without NUL, attributes in grammar order, canonical base64. A string result is an error message for the log.
 */
import { isUtf8 } from 'node:buffer'
import { fromBase64, SCRAM_KEY_BYTES } from './scram-verifier.ts'

/** Maximum size of a client message, which also bounds the state kept for an exchange. */
export const SCRAM_MESSAGE_BYTES_MAX = 4096

export interface ClientFirstMessage {
  /** The GS2 header, including its final comma. The client must repeat it in `c=`. */
  readonly gs2Header: string
  /** The message without the header: the first part of the AuthMessage. */
  readonly bare: string
  /** The user name, unescaped but not yet normalized by SASLprep. */
  readonly username: string
  /** The unescaped authorization identity (`a=`); undefined if the client sent none. */
  readonly authorizationId: string | undefined
  readonly nonce: string
}

export interface ClientFinalMessage {
  readonly channelBinding: Uint8Array
  readonly nonce: string
  readonly proof: Uint8Array
  /** The message without its proof: the last part of the AuthMessage. */
  readonly withoutProof: string
}

const NAME_TEXT = /^(?:[^=]|=2C|=3D)+$/u
/** The characters allowed in a nonce. Commas cannot occur, because messages are split at them. */
const NONCE = /^[\x21-\x7e]+$/
const EXTENSION = /^[A-Za-z]=./su

export function parseClientFirst(data: Uint8Array): ClientFirstMessage | string {
  const text = messageText(data)
  if (text === undefined) return 'the first message is too long or not UTF-8'
  const [flag = '', authzid = '', ...attributes] = text.split(',')
  if (flag.startsWith('p=')) return 'the client demands channel binding, which is not supported'
  if (flag !== 'n' && flag !== 'y') return 'the first message has no GS2 header'
  const authorizationId = authzid === '' ? undefined : unescapedName(authzid, 'a=')
  if (authzid !== '' && authorizationId === undefined) return 'the authorization identity is malformed'
  const [name = '', random = '', ...extensions] = attributes
  if (name.startsWith('m=')) return 'the client demands an extension, which is not supported'
  const username = unescapedName(name, 'n=')
  if (username === undefined) return 'the user name is malformed'
  const nonce = nonceOf(random)
  if (nonce === undefined) return 'the client nonce is malformed'
  const fault = extensionFault(extensions)
  if (fault !== undefined) return fault
  const gs2Header = `${flag},${authzid},`
  return { gs2Header, bare: text.slice(gs2Header.length), username, authorizationId, nonce }
}

export function parseClientFinal(data: Uint8Array): ClientFinalMessage | string {
  const text = messageText(data)
  if (text === undefined) return 'the final message is too long or not UTF-8'
  const parts = text.split(',')
  if (parts.length < 3) return 'the final message is malformed'
  const [binding = '', random = '', ...rest] = parts
  const last = rest.pop() ?? ''
  const channelBinding = binding.startsWith('c=') ? fromBase64(binding.slice(2)) : undefined
  if (channelBinding === undefined) return 'the channel binding is malformed'
  const nonce = nonceOf(random)
  if (nonce === undefined) return 'the nonce is malformed'
  const proof = last.startsWith('p=') ? fromBase64(last.slice(2)) : undefined
  if (proof?.length !== SCRAM_KEY_BYTES) return 'the proof is malformed'
  const fault = extensionFault(rest)
  if (fault !== undefined) return fault
  return { channelBinding, nonce, proof, withoutProof: text.slice(0, -last.length - 1) }
}

function messageText(data: Uint8Array): string | undefined {
  if (data.length > SCRAM_MESSAGE_BYTES_MAX || data.includes(0) || !isUtf8(data)) return undefined
  // Unlike `TextDecoder`, this keeps a byte order mark: the AuthMessage covers the exact bytes sent.
  return Buffer.from(data).toString()
}

function unescapedName(attribute: string, prefix: string): string | undefined {
  const value = attribute.slice(prefix.length)
  if (!attribute.startsWith(prefix) || !NAME_TEXT.test(value)) return undefined
  return value.replaceAll('=2C', ',').replaceAll('=3D', '=')
}

function nonceOf(attribute: string): string | undefined {
  const value = attribute.slice(2)
  return attribute.startsWith('r=') && NONCE.test(value) ? value : undefined
}

/** Optional extensions are ignored; a mandatory one (`m=`) is refused in any position. */
function extensionFault(extensions: readonly string[]): string | undefined {
  for (const extension of extensions) {
    if (!EXTENSION.test(extension)) return 'an extension is malformed'
    if (extension.startsWith('m=')) return 'the client demands an extension, which is not supported'
  }
  return undefined
}
