/** Requests between simulated members. Each has its own connection, subject to the network's delays and partitions. */
import { GrapevineError } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { MeshContext, MeshTransport } from './mesh-network.ts'
import { Pipe } from './pipe.ts'

interface Server {
  readonly transport: Pick<MeshTransport, 'nodeId' | 'clock'>
  readonly respond: (request: Uint8Array) => Promise<Uint8Array>
}

export class RequestNetwork {
  readonly #context: Pick<MeshContext, 'clock' | 'conditions'>
  /** By peer id. */
  readonly #servers = new Map<string, Server>()

  constructor(context: Pick<MeshContext, 'clock' | 'conditions'>) {
    this.#context = context
  }

  member(transport: MeshTransport): MemberRequests {
    return {
      ask: (nodeId, request) => this.#ask(transport, nodeId, request),
      serve: respond => this.#servers.set(transport.self.peerId, { transport, respond }),
    }
  }

  /** Lets a broker that has ended be garbage-collected. Requests to it time out. */
  leave({ self, nodeId, clock }: MeshTransport): void {
    this.#servers.set(self.peerId, {
      transport: { nodeId, clock },
      respond: () => new Promise(() => undefined),
    })
  }

  async #ask(from: MeshTransport, nodeId: NodeId, request: Uint8Array): Promise<Uint8Array> {
    const { clock, conditions } = this.#context
    const silent = new GrapevineError('MEMBER_SILENT', `${nodeId} did not respond over the mesh`)
    const server = this.#servers.get(from.members.find(peer => peer.nodeId === nodeId)?.peerId ?? '')
    if (server === undefined || !from.isUp(nodeId)) throw silent
    const { transport: to, respond } = server
    const outward = new Pipe(clock, conditions, from.nodeId, to.nodeId)
    const back = new Pipe(clock, conditions, to.nodeId, from.nodeId)
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>()
    const serve = (): void =>
      void respond(request).then(
        response => back.push(response.length, () => from.clock.deliver(() => resolve(response))),
        () => back.push(0, () => from.clock.deliver(() => reject(silent))),
      )
    outward.push(request.length, () => to.clock.deliver(serve))
    const timeout = from.clock.schedule(limits.memberRequestTimeoutMs, () => reject(silent))
    return promise.finally(() => {
      timeout.cancel()
      outward.close()
      back.close()
    })
  }
}
