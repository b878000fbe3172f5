import { getBOMEncoding, legacyHookDecode } from '@exodus/bytes/encoding-lite.js'

/**
 * Decodes a user's text file: UTF-8, or UTF-16 with a byte order mark. The result has no mark, and only LF line endings.
 * Throws an error that names the first invalid line; the caller adds the file's name.
 */
export function decodeText(bytes: Uint8Array): string {
  const text = decodeStrictly(bytes).replace(/\r\n?/g, '\n')
  if (!text.includes('\0')) return text
  throw new Error(`line ${lineOf('\0', text)} has a zero byte; save the file as UTF-8 text`)
}

function decodeStrictly(bytes: Uint8Array): string {
  try {
    return new TextDecoder(getBOMEncoding(bytes) ?? 'utf-8', { fatal: true }).decode(bytes)
  } catch {
    if (bytes[0] === 0x30 && (bytes[1] ?? 0) >= 0x80 && (bytes[1] ?? 0) <= 0x84) throw notPem(bytes)
    const line = lineOf('\ufffd', legacyHookDecode(bytes))
    throw new Error(`line ${line} has characters that are not UTF-8; save the file as UTF-8`)
  }
}

/** For an ASN.1 sequence. That of a PKCS#12 file begins with the version number 3. */
function notPem(bytes: Uint8Array): Error {
  const start = 2 + ((bytes[1] ?? 0) & 0x7f)
  return new Error(
    bytes.subarray(start, start + 3).join() === '2,1,3'
      ? 'the file is in PKCS#12 format; extract the certificates and the key: openssl pkcs12 -in FILE -nokeys -out cert.pem, and openssl pkcs12 -in FILE -nocerts -nodes -out key.pem'
      : 'the file is in binary DER format; convert it: openssl … -inform der -in FILE -out FILE.pem',
  )
}

function lineOf(character: string, text: string): number {
  return text.slice(0, text.indexOf(character)).split('\n').length
}

/** Like `decodeText`, without the line breaks that editors add at the end. */
export function decodeSecret(bytes: Uint8Array): string {
  return decodeText(bytes).replace(/\n+$/, '')
}

/** Decodes a PEM file and trims each line for OpenSSL. Throws like `decodeText`. */
export function decodePem(bytes: Uint8Array): string {
  return decodeText(bytes)
    .split('\n')
    .map(line => line.trim())
    .join('\n')
}
