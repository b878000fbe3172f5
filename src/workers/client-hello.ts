const HANDSHAKE_RECORD = 22
const RECORD_HEADER_BYTES = 5
const RECORD_BYTES_MAX = 16 * 1024
const CLIENT_HELLO = 1
/** Offset of the session id in a ClientHello: after the message type, length, version and random. */
const SESSION_ID_AT = 38
/** The extension that carries a ticket in TLS 1.2 (RFC 5077). */
const SESSION_TICKET = 35
/** The extension that carries a ticket in TLS 1.3 (RFC 8446 section 4.2.11). */
const PRE_SHARED_KEY = 41

/**
 * Returns the session ticket from the first bytes of a TLS connection, undefined if more bytes are needed, or null if the first record is
 * not a ClientHello with a ticket. Validation is left to the worker.
 */
export function findSessionTicket(bytes: Buffer): Buffer | null | undefined {
  if (bytes.length > 0 && bytes[0] !== HANDSHAKE_RECORD) return null
  if (bytes.length < RECORD_HEADER_BYTES) return undefined
  const length = bytes.readUInt16BE(3)
  if (length > RECORD_BYTES_MAX) return null
  if (bytes.length < RECORD_HEADER_BYTES + length) return undefined
  const hello = bytes.subarray(RECORD_HEADER_BYTES, RECORD_HEADER_BYTES + length)
  return hello[0] === CLIENT_HELLO ? ticketOf(hello) : null
}

function ticketOf(hello: Buffer): Buffer | null {
  const cipherSuitesAt = vectorEnd(hello, SESSION_ID_AT, 1)
  const compressionAt = vectorEnd(hello, cipherSuitesAt, 2)
  const extensionsAt = vectorEnd(hello, compressionAt, 1)
  for (let at = extensionsAt + 2; at < hello.length;) {
    const end = vectorEnd(hello, at + 2, 2)
    if (end > hello.length) break
    const type = hello.readUInt16BE(at)
    const dataAt = at + 4
    if (type === SESSION_TICKET && end > dataAt) return hello.subarray(dataAt, end)
    if (type === PRE_SHARED_KEY) {
      // The data starts with the length of a list of identities; the first identity is the ticket.
      const ticketEnd = vectorEnd(hello, dataAt + 2, 2)
      return ticketEnd > end ? null : hello.subarray(dataAt + 4, ticketEnd)
    }
    at = end
  }
  return null
}

/** Returns the offset after the length-prefixed field at `at`, or Infinity if its length lies outside `bytes`. */
function vectorEnd(bytes: Buffer, at: number, lengthBytes: 1 | 2): number {
  const dataAt = at + lengthBytes
  return dataAt > bytes.length ? Infinity : dataAt + bytes.readUIntBE(at, lengthBytes)
}
