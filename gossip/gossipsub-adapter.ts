import { gossipsub, StrictSign, type GossipSub, type GossipSubComponents } from '@libp2p/gossipsub'
import { createTopicScoreParams } from '@libp2p/gossipsub/score'
import { limits } from '../core/limits.ts'
import type { Gossip, GossipListener } from '../core/ports/gossip.ts'
import { gossipsubTuning } from './gossipsub-tuning.ts'

/** Bytes that gossipsub may buffer for a peer that does not read. Beyond that, gossip to the peer stops until it reconnects. */
const OUTBOUND_BYTES_MAX = 16 * 1024 * 1024

/**
 * Gossipsub ignores a peer that sends invalid messages, such as those with a bad signature, at a high rate. Nothing else is
 * scored, since further penalties could only partition the cluster.
 */
const ONLY_INVALID_COUNTS = createTopicScoreParams({
  topicWeight: 1,
  invalidMessageDeliveriesWeight: -1,
  invalidMessageDeliveriesDecay: 0.3,
  timeInMeshWeight: 0,
  firstMessageDeliveriesWeight: 0,
  meshMessageDeliveriesWeight: 0,
  meshFailurePenaltyWeight: 0,
})

export function gossipTopic(cluster: string): string {
  return `grapevine/${cluster}/interest`
}

/** Returns the libp2p factory for the gossipsub service that `GossipsubGossip` wraps. */
export function gossipsubService(
  cluster: string,
  tuning = gossipsubTuning,
): (components: GossipSubComponents) => GossipSub {
  return gossipsub({
    // The connection authenticates only the relaying neighbour; the signature authenticates the origin.
    globalSignaturePolicy: StrictSign,
    // Recognizes duplicates without verifying them again. Only verified messages are cached under this id.
    fastMsgIdFn: ({ from, seqno }) => latin1(from) + latin1(seqno),
    allowPublishToZeroTopicPeers: true,
    allowedTopics: [gossipTopic(cluster)],
    fallbackToFloodsub: false,
    maxOutboundBufferSize: OUTBOUND_BYTES_MAX,
    ...tuning,
    // The message cache is measured in heartbeats.
    mcacheLength: 2,
    mcacheGossip: 1,
    // No penalties for behaviour or a shared IP address: peers are members admitted by id, and many may run on one machine.
    scoreParams: {
      IPColocationFactorWeight: 0,
      behaviourPenaltyWeight: 0,
      decayInterval: gossipsubTuning.heartbeatInterval,
      topics: { [gossipTopic(cluster)]: ONLY_INVALID_COUNTS },
    },
  })
}

export class GossipsubGossip implements Gossip {
  readonly #service: GossipSub
  readonly #topic: string
  #listener: GossipListener | undefined

  constructor(service: GossipSub, cluster: string) {
    this.#service = service
    this.#topic = gossipTopic(cluster)
    service.addEventListener('message', ({ detail: message }) => {
      if (message.topic !== this.#topic || message.type !== 'signed') return
      this.#listener?.(message.data, message.from.toString())
    })
    service.subscribe(this.#topic)
  }

  publish(message: Uint8Array): boolean {
    if (message.length > limits.gossipMessageBytesMax) return false
    // Best effort: a message that gossipsub rejects is treated as lost.
    this.#service.publish(this.#topic, new Uint8Array(message)).catch(() => undefined)
    return true
  }

  onMessage(listener: GossipListener): void {
    this.#listener = listener
  }
}

function latin1(bytes: Uint8Array = new Uint8Array(0)): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}
