import type { ClientId } from '../../ids.ts'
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
  /** Finds the messages of the payloads whose messages have all expired by `nowMs`, one session per step. Changes may be made between steps. */
  expired(
    nowMs: number,
  ): Iterator<{ readonly clientId: ClientId; readonly positions: readonly number[] }, undefined>
}
