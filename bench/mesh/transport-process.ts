/**
 * A process with only a libp2p host, the mesh transport and the forwarding codec. transport-scenarios.ts starts it with
 * a node id and, for a link over Unix sockets, the socket directory.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import { gossipsubService } from '../../gossip/gossipsub-adapter.ts'
import {
  decodePublish,
  encodePublish,
  headOfPackets,
  PACKETS_OFFSET,
  stampPublish,
} from '../../routing/wire/forward-codec.ts'
import type { Publication } from '../../core/publication.ts'
import { generateHostKey, openHostKey } from '../../src/mesh/host-key.ts'
import { Libp2pPeerTransport } from '../../src/mesh/libp2p-peer-transport.ts'
import { createMeshHost } from '../../src/mesh/mesh-host.ts'
import { SiblingSockets } from '../../src/mesh/sibling-sockets.ts'
import { PlainPacketDecoder } from '../../src/mqtt/wire/plain-packet-decoder.ts'
import { PublishEncoder } from '../../src/mqtt/wire/publish-encoder.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { helperLogger as logger, serve } from '../helper-process.ts'
import { ownCpuSeconds } from '../load/cpu-meter.ts'

/**
 * The traffic to send. `packets`: plain PUBLISH packets as a publisher sent them. `frames`: publications encoded
 * individually, as at QoS ≥ 1. `none`: one constant frame, counted but not decoded. `lone`: that frame, once per event
 * loop turn. `echo`: that frame, one round trip at a time.
 */
export type TransportCodec = 'packets' | 'frames' | 'none' | 'lone' | 'echo'

/** Publications sent per event loop turn: about one read from a busy publisher's socket. `lone` and `echo` send one at a time. */
const framesPerTurn = 256

const [nodeId = '', directory] = process.argv.slice(2)
const cluster = 'bench'
const host = await createMeshHost({
  privateKey: openHostKey(await generateHostKey()),
  listenHost: '127.0.0.1',
  listenPort: 0,
  pubsub: gossipsubService(cluster),
  logger,
})
const clock = new SystemClock()
const siblings =
  directory === undefined
    ? undefined
    : await SiblingSockets.open(
        { directory, secret: 'what the processes of this run know' },
        { nodeId, peerId: host.peerId },
        clock,
      )
const transport = await Libp2pPeerTransport.create(
  { host, siblings, clock, random: new SystemRandom(), logger },
  { cluster },
)
transport.start(nodeId, 1)

let received = 0

async function link(peer: PeerAddress): Promise<void> {
  transport.setMembers([peer])
  while (!transport.isUp(peer.nodeId)) await sleep(10)
}

function receive(codec: TransportCodec): void {
  const packets = new PlainPacketDecoder()
  transport.onFrame('forward', ({ nodeId: from }, frame) => {
    if (codec === 'echo') transport.send(from, 'forward', frame)
    if (codec !== 'packets') {
      if (codec === 'frames' && decodePublish(frame, 0) === undefined) throw new Error('a frame is malformed')
      received++
      return
    }
    for (let at = PACKETS_OFFSET; at < frame.length; received++) {
      const publication = packets.read(frame, at, false)
      if (publication === undefined) throw new Error('a packet is malformed')
      at = publication.packet.end
    }
  })
}

/** Starts sending to the node `to`, and continues until the process ends. */
function send(to: string, payloadBytes: number, codec: TransportCodec): void {
  const publication: Publication = {
    topic: 'bench/topic-0',
    payload: new Uint8Array(payloadBytes),
    qos: 0,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: '',
  }
  const constant = encodePublish(publication)
  const { bytes: packet } = new PublishEncoder().encode(publication, 4, 0, false, 0)
  const chunk = Buffer.concat(Array.from({ length: framesPerTurn }, () => packet))
  const head = headOfPackets(false)
  const sendOne = (i: number): boolean => {
    if (codec === 'packets')
      return transport.sendPiece(to, 'forward', head, chunk, i * packet.length, (i + 1) * packet.length)
    const frame = codec === 'frames' ? encodePublish(publication) : constant
    if (codec === 'frames') stampPublish(frame, 0, 0)
    return transport.send(to, 'forward', frame)
  }
  if (codec === 'echo') {
    transport.onFrame('forward', () => sendOne(0))
    sendOne(0)
    return
  }
  const count = codec === 'lone' ? 1 : framesPerTurn
  const turn = (): void => {
    for (let i = 0; i < count; i++) {
      // If the link's queue is full, sending resumes on drain.
      if (!sendOne(i)) return
    }
    setImmediate(turn)
  }
  transport.onDrain(() => setImmediate(turn))
  turn()
}

const api = {
  address: (): PeerAddress => ({ nodeId, incarnation: 1, ...transport.self }),
  link,
  receive,
  send,
  count: () => ({ publications: received, atMs: performance.now(), cpuSeconds: ownCpuSeconds() }),
}
export type TransportApi = typeof api
serve(api)
