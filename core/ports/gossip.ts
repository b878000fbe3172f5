/**
 * Best-effort broadcast to all members.
 *
 * Ordering: none. Loss: any message, at any receiver. Duplication: possible. A node does not receive its own messages.
 * Identity: `from` is the authenticated peer id of the original publisher, even if the message was relayed. Failure:
 * `publish` never throws; false means it was definitely not sent (for example, above `limits.gossipMessageBytesMax`).
 */
export interface Gossip {
  publish(message: Uint8Array): boolean
  /** Sets the only listener. The message is valid only during the call. */
  onMessage(listener: GossipListener): void
}

export type GossipListener = (message: Uint8Array, from: string) => void
