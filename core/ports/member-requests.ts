import type { NodeId } from '../ids.ts'

/** Request-response calls between members for admin requests. Low volume, and never on the message path. */
export interface MemberRequests {
  /** Rejects with MEMBER_SILENT if no response arrives, as when the member is unreachable, too old or too slow, or its handler fails. */
  ask(nodeId: NodeId, question: Uint8Array): Promise<Uint8Array>
  /** Sets the handler for requests from other members. */
  serve(answer: (question: Uint8Array) => Promise<Uint8Array>): void
}

/** Passes the requests that begin with `firstByte` to `answer`, and returns the port for all others. */
export function splitRequests(
  requests: MemberRequests,
  firstByte: number,
  answer: (question: Uint8Array) => Promise<Uint8Array>,
): MemberRequests {
  let answerOther: typeof answer | undefined
  requests.serve(async question => {
    if (question[0] === firstByte) return answer(question)
    if (answerOther === undefined) throw new Error('this node is not serving requests yet')
    return answerOther(question)
  })
  return { ask: (nodeId, question) => requests.ask(nodeId, question), serve: other => (answerOther = other) }
}

/** Encodes a request or a response. */
export function encodeFrame(frame: object): Uint8Array {
  return Buffer.from(JSON.stringify(frame))
}

/** Parses a request or a response without validating it: only cluster members can send these frames. */
export function decodeFrame(frame: Uint8Array): unknown {
  return JSON.parse(new TextDecoder().decode(frame))
}
