import type { NodeId } from '../ids.ts'

/** Request-response calls between members for admin requests. Low volume, and never on the message path. */
export interface MemberRequests {
  /** Rejects with MEMBER_SILENT if no response arrives, as when the member is unreachable, too old or too slow, or its handler fails. */
  ask(nodeId: NodeId, question: Uint8Array): Promise<Uint8Array>
  /** Sets the handler for requests from other members. */
  serve(answer: (question: Uint8Array) => Promise<Uint8Array>): void
}
