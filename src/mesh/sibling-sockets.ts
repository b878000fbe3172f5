/**
 * Connects to the other nodes on this machine (siblings), with one Unix socket per pair and channel.
 *
 * Each node listens on a socket named after its id in a shared directory. Both ends must prove that they know the
 * shared secret before any other frame is accepted (WIRE.md).
 */
import { connect, createServer, type Server, type Socket } from 'node:net'
import { once } from 'node:events'
import { configError, errorMessage, GrapevineError } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { limits } from '../../core/limits.ts'
import { areSiblings, type PeerAddress, type PeerChannel } from '../../core/ports/peer-transport.ts'
import { socketCarrier } from './channel-carrier.ts'
import { ChannelStream, nullListener } from './channel-stream.ts'
import { peerChannels } from './hello-codec.ts'
import type { PeerRoute } from './peer-route.ts'
import type { SiblingOptions } from './sibling-options.ts'
import { decodeCall, encodeCall, isProof, machineName, newChallenge } from './sibling-proof.ts'
import { SocketDirectory } from './socket-directory.ts'

const SECRET_LENGTH_MIN = 32
/** Time allowed for an inbound socket to authenticate. */
const PROOF_TIMEOUT_MS = 10_000
const WRONG_SECRET = 'the peer does not know this machine’s shared secret'

type StreamListener = (channel: PeerChannel, stream: ChannelStream, peerId: string) => void

/** The identity that this node presents to the other nodes on its machine. */
export interface SiblingSelf {
  readonly nodeId: NodeId
  readonly peerId: string
}

export class SiblingSockets implements PeerRoute {
  /** The address that identifies this machine in the member record. It is only compared, never dialled. */
  readonly address: string
  readonly #directory: SocketDirectory
  readonly #clock: Clock
  readonly #self: SiblingSelf
  readonly #secret: string
  readonly #server: Server
  readonly #sockets = new Set<Socket>()
  #onStream: StreamListener = (_channel, stream) => stream.close('no listener is registered')

  private constructor(directory: SocketDirectory, clock: Clock, self: SiblingSelf, secret: string) {
    this.#directory = directory
    this.#clock = clock
    this.#self = self
    this.#secret = secret
    this.address = `/memory/${machineName(secret)}`
    this.#server = createServer(socket => this.#answer(socket))
  }

  /** Starts listening. Throws CONFIG_INVALID for a short secret, ADDRESS_UNAVAILABLE for an unusable directory. */
  static async open(
    { directory, secret }: SiblingOptions,
    self: SiblingSelf,
    clock: Clock,
  ): Promise<SiblingSockets> {
    if (secret.length < SECRET_LENGTH_MIN) {
      throw configError(
        `the shared secret of this machine's nodes has ${secret.length} characters and could be guessed: use at least ${SECRET_LENGTH_MIN} random characters`,
      )
    }
    try {
      const siblings = new SiblingSockets(await SocketDirectory.open(directory), clock, self, secret)
      await siblings.#listen()
      return siblings
    } catch (error) {
      throw new GrapevineError(
        'ADDRESS_UNAVAILABLE',
        `${self.nodeId} cannot listen for this machine's other nodes in ${directory} (${errorMessage(error)}): choose a writable directory`,
        { cause: error },
      )
    }
  }

  /** True if the peer is a sibling: it advertises the same `address`, which is derived from the shared secret. */
  reaches(peer: PeerAddress): boolean {
    return areSiblings(peer, { addresses: [this.address] })
  }

  /** Calls `listener` for each channel that a sibling opens. */
  onStream(listener: StreamListener): void {
    this.#onStream = listener
  }

  openChannels({ nodeId }: PeerAddress, signal: AbortSignal): Promise<readonly ChannelStream[]> {
    return Promise.all(peerChannels.map(channel => this.#call(nodeId, channel, signal)))
  }

  /** Always true: the node that opens a link connects to the Unix socket directly, without a prior connection. */
  isConnected(): boolean {
    return true
  }

  connect(): Promise<void> {
    return Promise.resolve()
  }

  /** A no-op: a link's sockets close with the link. */
  dropConnections(): void {}

  async close(): Promise<void> {
    const closed = new Promise(resolve => this.#server.close(resolve))
    for (const socket of this.#sockets) socket.destroy()
    await closed
    await this.#directory.close()
  }

  async #listen(): Promise<void> {
    const { nodeId } = this.#self
    try {
      await this.#directory.remove(nodeId)
      this.#server.listen({ path: this.#directory.socket(nodeId), backlog: limits.listenBacklog })
      await once(this.#server, 'listening')
    } catch (error) {
      await this.#directory.close()
      throw error
    }
  }

  #call(nodeId: NodeId, channel: PeerChannel, signal: AbortSignal): Promise<ChannelStream> {
    return new Promise((resolve, reject) => {
      const { peerId } = this.#self
      let expected: Uint8Array | undefined
      const stream = new ChannelStream(socketCarrier(connect(this.#directory.socket(nodeId))), {
        ...nullListener,
        onFrame: frame => {
          if (expected === undefined) {
            const call = encodeCall(this.#secret, { channel, peerId }, frame)
            expected = call.expected
            stream.sendNow(call.frame)
          } else if (isProof(frame, expected)) {
            signal.removeEventListener('abort', abort)
            stream.setListener(nullListener)
            resolve(stream)
          } else {
            stream.close(WRONG_SECRET)
          }
        },
        onClose: reason => reject(new Error(reason)),
      })
      const abort = (): void => stream.close('the attempt was abandoned')
      signal.addEventListener('abort', abort)
    })
  }

  #answer(socket: Socket): void {
    this.#sockets.add(socket)
    socket.on('close', () => this.#sockets.delete(socket))
    const challenge = newChallenge()
    const timeout = this.#clock.schedule(PROOF_TIMEOUT_MS, () => stream.close('authentication timed out'))
    const stream = new ChannelStream(socketCarrier(socket), {
      ...nullListener,
      onFrame: frame => {
        timeout.cancel()
        const call = decodeCall(this.#secret, frame, challenge)
        if (call === undefined) return stream.close(WRONG_SECRET)
        stream.sendNow(call.answer)
        this.#onStream(call.channel, stream, call.peerId)
      },
      onClose: () => timeout.cancel(),
    })
    stream.sendNow(challenge)
  }
}
