/**
 * Decodes a user-edited text file: UTF-8 or UTF-16, with or without a byte order mark (BOM), with LF, CRLF or CR line
 * endings. The result has no BOM and only LF line endings. Throws if the file is not valid text, naming the line where
 * possible.
 */
export function decodeText(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes)
  const text = tryDecode(bytes, encoding)
  if (text === undefined) throw new Error(encodingError(bytes, encoding))
  const lines = text.replace(/\r\n?/g, '\n')
  const zero = lines.indexOf('\0')
  if (zero === -1) return lines
  throw new Error(`line ${lineAt(lines, zero)} has a zero byte; the file is binary or corrupt`)
}

type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be'

/** Detects the encoding by its BOM. Without one, UTF-16 is recognized by zero bytes in the first two characters. */
function encodingOf([first, second, third, fourth]: Uint8Array): Encoding {
  if (first === 0xff && second === 0xfe) return 'utf-16le'
  if (first === 0xfe && second === 0xff) return 'utf-16be'
  if (first !== 0 && second === 0 && third !== 0 && fourth === 0) return 'utf-16le'
  if (first === 0 && second !== 0 && third === 0 && fourth !== 0) return 'utf-16be'
  return 'utf-8'
}

/** Returns the text without its BOM, or undefined if the bytes are invalid in that encoding. */
function tryDecode(bytes: Uint8Array, encoding: Encoding): string | undefined {
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    return undefined
  }
}

function encodingError(bytes: Uint8Array, encoding: Encoding): string {
  if (encoding !== 'utf-8') return 'the file starts as UTF-16 but is not valid UTF-16; save it as UTF-8'
  let line = 1
  for (let start = 0; start < bytes.length; line++) {
    const newline = bytes.indexOf(0x0a, start)
    const end = newline === -1 ? bytes.length : newline
    if (tryDecode(bytes.subarray(start, end), encoding) === undefined) break
    start = end + 1
  }
  return `line ${line} has characters that are not UTF-8; save the file as UTF-8`
}

function lineAt(text: string, index: number): number {
  return text.slice(0, index).split('\n').length
}

/** Decodes a PEM file and trims each line for OpenSSL. Throws like `decodeText`, and also if the file is DER. */
export function decodePem(bytes: Uint8Array): string {
  if (bytes[0] === 0x30 && (bytes[1] ?? 0) >= 0x80)
    throw new Error(
      'the file is in binary DER format; convert it: openssl … -inform der -in FILE -out FILE.pem',
    )
  return decodeText(bytes)
    .split('\n')
    .map(line => line.trim())
    .join('\n')
}
