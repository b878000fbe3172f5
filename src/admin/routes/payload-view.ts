import type { PayloadView } from '../../schemas/admin/common-schemas.ts'
import type { Caller } from '../callers.ts'

/** `head` is the start of the payload, and `bytes` its full size. Only operators get the contents. */
export function payloadView(head: Uint8Array, bytes: number, caller: Caller | undefined): PayloadView {
  if (caller?.role !== 'operator') return { bytes, payload: null, encoding: 'text' }
  try {
    // `stream` omits a multi-byte character that is truncated at the end of `head`, instead of throwing.
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
    return { bytes, payload: decoder.decode(head, { stream: head.length < bytes }), encoding: 'text' }
  } catch {
    return { bytes, payload: Buffer.from(head).toString('base64'), encoding: 'base64' }
  }
}
