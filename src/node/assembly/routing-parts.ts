/** Second phase of a broker's assembly: the subscription indexes, the interest exchange, and forwarding between nodes. */
import { InterestExchange } from '../../../gossip/interest-exchange.ts'
import { PeerForwarder } from '../../../routing/forward/peer-forwarder.ts'
import { KeptInterest } from '../../../routing/index/kept-interest.ts'
import { TrieLocalIndex } from '../../../routing/index/local-index.ts'
import { HashedRemoteIndex } from '../../../routing/index/remote-index.ts'
import { SharedGroups } from '../../../routing/index/shared-groups.ts'
import { SharedTables } from '../../../routing/index/shared-tables.ts'
import { SharedTickets } from '../../../routing/index/shared-tickets.ts'
import { LocalRouter } from '../../../routing/local-router.ts'
import { MeshRouter } from '../../../routing/mesh-router.ts'
import { PublishTracer } from '../../../routing/trace/publish-tracer.ts'
import { PlainPacketDecoder } from '../../mqtt/wire/plain-packet-decoder.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'
import { TappedRouter } from '../events/tapped-router.ts'
import { OfflineNodes } from '../offline-nodes.ts'
import { isForRoute } from '../../queues/partition/key-order.ts'
import type { ClusterParts } from './cluster-parts.ts'

export type RoutingParts = Readonly<ReturnType<typeof assembleRouting>>

export function assembleRouting(
  ports: BrokerPorts,
  options: BrokerOptions,
  { coordinator, timeline, diskShare }: ClusterParts,
) {
  const { clock, random, logger, room, journal, outboxJournal, transport, gossip, store } = ports
  const { nodeId, cluster } = options
  // Seeds the hashes of the topic indexes.
  const secret = random.uint32()
  const localIndex = new TrieLocalIndex(secret)
  const remoteIndex = new HashedRemoteIndex(cluster, secret)
  const keptInterest = new KeptInterest(remoteIndex)
  const { sharedMemory: memory } = ports
  const interest = new InterestExchange(
    {
      gossip,
      transport,
      store,
      clock,
      logger,
      records: coordinator.routes,
      registration: () => coordinator.presence.registration,
      local: localIndex,
      remote: keptInterest,
      shared: memory && { memory, filters: new SharedTables(remoteIndex, memory) },
    },
    { ...options.routing, cluster },
  )
  coordinator.interestSequence = () => interest.sequence
  const tickets = new SharedTickets(options.routing.sharedStrategy, random)
  const localRouter = new LocalRouter(localIndex, journal, ports.seenJournal, tickets)
  const forwarder = new PeerForwarder(
    {
      transport,
      journal,
      outboxJournal,
      clock,
      timeline,
      logger,
      room,
      diskShare,
      secret,
      local: localRouter,
      relay: interest.relay,
      packets: new PlainPacketDecoder(),
      isKnownTo: peer => interest.isKnownTo(peer),
    },
    options.forwarding,
  )
  const { peers } = forwarder
  const offlineNodes = new OfflineNodes({
    coordinator,
    peers,
    remoteIndex,
    keptInterest,
    clock,
    logger,
    offlineInterest: interest.offline,
    onLeft: id => {
      transport.capabilities.remove(id)
      coordinator.channel.remove(id)
    },
  })
  const sharedGroups = new SharedGroups(nodeId, {
    tickets,
    random,
    clock,
    isLive: peer => peers.isMember(peer),
    isResponsive: peer => peers.isResponsive(peer),
    isLinked: peer => peers.isResumed(peer),
  })
  const routed = [localRouter, remoteIndex, forwarder, sharedGroups, isForRoute] as const
  const tap = ports.events?.published
  const router =
    tap === undefined ? new MeshRouter(...routed) : new TappedRouter(tap, ports.webhooks, ...routed)
  router.isSibling = peer => interest.isSibling(peer)
  forwarder.onUndelivered((...undelivered) => router.redispatch(...undelivered))
  const tracer = new PublishTracer({
    nodeId,
    clock,
    random,
    transport,
    point: localRouter.point,
    members: () => forwarder.members,
    discards: localRouter.discards,
    exporter: ports.spanExporter,
  })
  forwarder.onTrace((from, frame) => tracer.onFrame(from, frame))
  return {
    secret,
    localIndex,
    remoteIndex,
    interest,
    localRouter,
    forwarder,
    offlineNodes,
    sharedGroups,
    router,
    tracer,
  }
}
