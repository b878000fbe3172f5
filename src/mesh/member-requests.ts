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

type Handler = Parameters<MemberRequests['serve']>[0]

/** Registers the protocol with the host. Incoming requests are refused until `serve` is called. */
export async function openMeshRequests(
  host: MeshHost,
  members: { peer(nodeId: NodeId): PeerAddress | undefined },
): Promise<MemberRequests> {
  let handler: Handler | undefined
  await host.handle(PROTOCOL, stream => respond(stream, () => handler))
  return {
    serve(answer) {
      handler = answer
    },
    async ask(nodeId, question) {
      const peer = members.peer(nodeId)
      if (peer === undefined) throw noResponseError(nodeId, 'no link to that node')
      const signal = AbortSignal.timeout(limits.memberRequestTimeoutMs)
      try {
        const connection = await host.connect(peer, signal)
        return await exchange(await connection.newStream(PROTOCOL, { signal }), question, signal)
      } catch (error) {
        throw noResponseError(nodeId, signal.aborted ? 'the request timed out' : errorMessage(error))
      }
    },
  }
}

function respond(stream: Stream, handler: () => Handler | undefined): void {
  const channel = new ChannelStream(streamCarrier(stream), {
    ...nullListener,
    onFrame: question => {
      const answer = handler()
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
