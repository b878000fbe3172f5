import type { Publication } from '../../publication.ts'

/**
 * The payloads that the session journal stores once for all queued messages that have them (PROTOCOL 1.15). The journal's own methods take
 * and return whole messages, whichever way they are stored.
 */
export interface SharedPayloads {
  /** Number of shared payloads in the store. */
  readonly count: number
  /** Returns the message with the buffer that other sessions already use for an equal payload, if any. */
  intern<Message extends { readonly publication: Publication }>(message: Message): Message
}
