/**
 * Admin requests between members. Each uses its own libp2p stream, with one request and one response frame (WIRE.md).
 *
 * The mesh host accepts only members, so every caller is a member.
 */
import type { Stream } from '@libp2p/interface'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import { streamCarrier } from './channel-carrier.ts'
import { ChannelStream, nullListener } from './channel-stream.ts'
import type { MeshHost } from './mesh-host.ts'

const PROTOCOL = '/grapevine/question/1'

interface Members {
  peer(nodeId: NodeId): PeerAddress | undefined
}

export class MeshRequests implements MemberRequests {
  readonly #host: MeshHost
  readonly #members: Members
  #answer: ((question: Uint8Array) => Promise<Uint8Array>) | undefined

  private constructor(host: MeshHost, members: Members) {
    this.#host = host
    this.#members = members
  }

  static async create(host: MeshHost, members: Members): Promise<MeshRequests> {
    const questions = new MeshRequests(host, members)
    await host.handle(PROTOCOL, stream => questions.#onStream(stream))
    return questions
  }

  serve(answer: (question: Uint8Array) => Promise<Uint8Array>): void {
    this.#answer = answer
  }

  async ask(nodeId: NodeId, question: Uint8Array): Promise<Uint8Array> {
    const peer = this.#members.peer(nodeId)
    if (peer === undefined) throw noResponseError(nodeId, 'no link to that node')
    const signal = AbortSignal.timeout(limits.memberRequestTimeoutMs)
    try {
      const connection = await this.#host.connect(peer, signal)
      return await exchange(await connection.newStream(PROTOCOL, { signal }), question, signal)
    } catch (error) {
      throw noResponseError(nodeId, signal.aborted ? 'the request timed out' : errorMessage(error))
    }
  }

  #onStream(stream: Stream): void {
    const channel = new ChannelStream(streamCarrier(stream), {
      ...nullListener,
      onFrame: question => {
        const answer = this.#answer
        if (answer === undefined) return channel.close('this node is not serving requests yet')
        answer(question).then(
          bytes => {
            if (bytes.length > limits.peerFrameBytesMax) channel.close('the response is too large')
            else channel.writer.push(bytes)
            channel.writer.flush()
          },
          (error: unknown) => channel.close(errorMessage(error)),
        )
      },
    })
  }
}

function exchange(stream: Stream, question: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const channel = new ChannelStream(streamCarrier(stream), {
      ...nullListener,
      onFrame: answer => {
        resolve(answer)
        channel.close('answered')
      },
      onClose: reason => reject(new Error(reason)),
    })
    signal.addEventListener('abort', () => channel.close('the request timed out'))
    channel.sendNow(question)
  })
}

function noResponseError(nodeId: NodeId, reason: string): GrapevineError {
  return new GrapevineError(
    'MEMBER_SILENT',
    `${nodeId} did not respond over the mesh (${reason}); check the links in \`grapevine nodes\`, or use that node's own admin address`,
  )
}
