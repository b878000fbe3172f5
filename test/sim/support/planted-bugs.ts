/**
 * Realistic bugs for the simulator to find, each planted into production objects or the simulated disks or store. The
 * tests name the checker that must report each. Modifying prototypes is safe, because the thread ends with the run.
 */
import { Presence } from '../../../coordination/members/presence.ts'
import { PeerLeaseRequester } from '../../../coordination/peer-leases/peer-lease-requester.ts'
import { Failover } from '../../../coordination/replication/failover.ts'
import { ClientConnection } from '../../../src/mqtt/connection/client-connection.ts'
import { MissedDeletions } from '../../../core/retained/retained-coverage.ts'
import { RetainedDelivery } from '../../../src/mqtt/retained/retained-delivery.ts'
import { ClientConsumer } from '../../../src/queues/clients/client-consumer.ts'
import { KeyOrder } from '../../../src/queues/partition/key-order.ts'
import { HeldSessions } from '../../../src/mqtt/session/held-sessions.ts'
import { SessionSubscriptions } from '../../../src/mqtt/session/session-subscriptions.ts'
import { Session } from '../../../src/mqtt/session/session.ts'
import { Wills } from '../../../src/mqtt/wills/wills.ts'
import { WillPublisher } from '../../../src/mqtt/wills/will-publisher.ts'
import type { QueueStatus, QueueConsumer } from '../../../core/ports/queues.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import type { World } from '../../../sim/world/world.ts'
import { plantedBacklogBugs } from './planted-backlog-bugs.ts'
import { plantedLossBugs } from './planted-loss-bugs.ts'

type Plant = (world: World) => void

/** Plants a bug in the broker of every process. */
function inBrokers(plant: (broker: BrokerNode) => void): Plant {
  return world => (world.onProcess = plant)
}

/** Plants a bug in every promoted replica. */
function inPromotedReplicas(plant: (broker: BrokerNode) => void): Plant {
  return world => (world.onPromoted = plant)
}

function forgetCommitted({ nodes }: World): void {
  for (const { disk } of nodes) {
    const crash = disk.crash.bind(disk)
    disk.crash = () => {
      crash()
      for (const key of [...disk.entries.keys()].slice(-20)) disk.entries.delete(key)
    }
  }
}

/** Also disables failover, which would hide the bug whenever it is faster than the node's restart. */
function skipDiskCheck({ nodes }: World): void {
  Failover.prototype.start = () => undefined
  for (const node of nodes)
    Object.defineProperty(node, 'nextStart', { get: () => ({ discardsReplica: true }), set: () => undefined })
}

/** Routing takes an unchanged `appended` to mean that a message needs no commit. */
function ignoreDiscardedWrites(broker: BrokerNode): void {
  const { journal } = broker.parts.localRouter
  broker.onFailed(() => Object.defineProperty(journal, 'appended', { value: journal.appended }))
}

function forwardNotAll({ forwarder }: BrokerNode): void {
  let count = 0
  const forward = forwarder.forward.bind(forwarder)
  forwarder.forward = (...args) => {
    if (++count % 50 !== 0) forward(...args)
  }
}

function fabricateMessages({ parts: { router } }: BrokerNode): void {
  let count = 0
  const publish = router.publish.bind(router)
  router.publish = (publication, acceptance) => {
    const isMadeUp = publication.qos === 1 && ++count % 50 === 0
    publish(isMadeUp ? { ...publication, payload: Buffer.from('made up') } : publication, acceptance)
  }
}

/** Delivers every 50th message of the given QoS to local subscribers twice. */
function deliverTwice(qos: 1 | 2): (broker: BrokerNode) => void {
  return ({ parts: { localRouter } }) => {
    let count = 0
    const deliver = localRouter.deliverOrdinary.bind(localRouter)
    localRouter.deliverOrdinary = (publication, sender) => {
      if (publication.qos === qos && ++count % 50 === 0) deliver(publication, sender)
      return deliver(publication, sender)
    }
  }
}

function overtake({ parts: { localRouter } }: BrokerNode): void {
  let count = 0
  let held: (() => void) | undefined
  const deliver = localRouter.deliverOrdinary.bind(localRouter)
  localRouter.deliverOrdinary = (publication, sender) => {
    if (publication.qos === 1 && held === undefined && ++count % 20 === 0) {
      held = () => deliver({ ...publication, payload: Buffer.from(publication.payload) }, sender)
      return 0
    }
    const matchCount = deliver(publication, sender)
    if (publication.qos === 1 && count % 20 === 10) {
      held?.()
      held = undefined
    }
    if (publication.qos === 1 && held !== undefined) count++
    return matchCount
  }
}

function keepOldConnections(broker: BrokerNode): void {
  const accept = broker.accept.bind(broker)
  broker.accept = stream => {
    accept(stream)
    for (const connection of broker.mqtt.sessions.connections) connection.takeOver = () => undefined
  }
}

function discardSessions({ coordinator: { ownership } }: BrokerNode): void {
  const claim = ownership.claim.bind(ownership)
  ownership.claim = async request => {
    const answer = await claim(request)
    return answer.status === 'claimed'
      ? { ...answer, resumableToken: undefined, isTransferred: false }
      : answer
  }
}

function keepExpiredSessions(): void {
  HeldSessions.prototype.endExpired = () => undefined
  HeldSessions.prototype.endIfOverdue = () => undefined
}

/** Gives a session an expiry interval of an hour whenever its client sends DISCONNECT. */
function keepEndedSessions(): void {
  const leave = Object.getOwnPropertyDescriptor(ClientConnection.prototype, 'leave')
    ?.value as ClientConnection['leave']
  ClientConnection.prototype.leave = function (withWill) {
    if (this.session?.isJournaled === true) this.session.expiryIntervalSeconds ||= 3600
    leave.call(this, withWill)
  }
}

function keepRetainedToItself({ mqtt }: BrokerNode): void {
  mqtt.retained.apply = () => true
}

function passGroupsBy({ parts: { localRouter } }: BrokerNode): void {
  localRouter.deliverToMember = () => 0
}

/** Delivers every 20th shared-subscription message a second time, to the local member that the strategy selects next. */
function serveTwoMembers({ parts: { localRouter } }: BrokerNode): void {
  let count = 0
  const deliver = localRouter.deliverToMember.bind(localRouter)
  localRouter.deliverToMember = (...args) => {
    const sequence = deliver(...args)
    return ++count % 20 === 0 ? deliver(...args) : sequence
  }
}

/** Announces offline group members as connected, and prevents nodes from refusing messages for them. */
function treatOfflineAsConnected(broker: BrokerNode): void {
  const { interest, sharedGroups } = broker.parts
  const tell = interest.groupChanged.bind(interest)
  interest.groupChanged = (group, filter, members) => tell(group, filter, members, members)
  sharedGroups.targetOf = (_group, target) => target
}

/** Drops the orphaned shared-subscription messages of an ended session. */
function dropOrphanedMessages(): void {
  Session.prototype.orphanedMessages = () => ({ shared: [], others: [], sentBelow: 0 })
}

function ignoreReceiveMaximum(): void {
  const established = Object.getOwnPropertyDescriptor(ClientConnection.prototype, 'established')
    ?.value as ClientConnection['established']
  ClientConnection.prototype.established = function (session, terms) {
    established.call(this, session, { ...terms, inflightMax: 1000 })
  }
}

function neverExpire({ parts: { router } }: BrokerNode): void {
  const publish = router.publish.bind(router)
  router.publish = (publication, acceptance) => {
    const isFading = publication.expiresAtMs !== undefined
    publish(isFading ? { ...publication, expiresAtMs: undefined } : publication, acceptance)
  }
}

function believeInLease({ service }: World): void {
  service.keepAlive = () => 'alive'
  Presence.prototype.onKeyAbsent = () => undefined
}

/** The store keeps the TTL that was requested, but reports at least 10 s. */
function overstateLease({ service }: World): void {
  const grantLease = service.grantLease.bind(service)
  service.grantLease = ttlMs => ({ ...grantLease(ttlMs), ttlMs: Math.max(ttlMs, 10_000) })
}

function trustEndedPeerLeases(): void {
  PeerLeaseRequester.prototype.isHeld = function () {
    return this.deadlineMs > -Infinity
  }
}

/** A suspended node still holds back incoming PUBLISH packets and acknowledgements, so it sends no new PUBACK, PUBREC or PUBCOMP. */
function fenceOnlyPublishers(world: World): void {
  const isActive = new WeakMap<object, () => boolean>()
  world.onProcess = ({ coordinator }) => {
    isActive.set(coordinator.ownership, coordinator.ownership.mayAcknowledge.bind(coordinator.ownership))
    coordinator.ownership.mayAcknowledge = () => true
  }
  Object.defineProperty(ClientConnection.prototype, 'mayAcknowledge', {
    get(this: ClientConnection) {
      return isActive.get(this.services.ownership)?.()
    },
  })
}

/** Never resumes acknowledging after the node has fenced itself once. */
function staySuspended({ coordinator }: BrokerNode): void {
  const mayAcknowledge = coordinator.ownership.mayAcknowledge.bind(coordinator.ownership)
  let wasActive = false
  let isSuspended = false
  coordinator.ownership.mayAcknowledge = () => {
    const isActive = mayAcknowledge()
    isSuspended ||= wasActive && !isActive
    wasActive ||= isActive
    return isActive && !isSuspended
  }
}

function missDamage({ nodes }: World): void {
  for (const { disk } of nodes) {
    let isDamaged = false
    Object.defineProperty(disk, 'isDamaged', { get: () => isDamaged })
    disk.flipBit = () => {
      isDamaged = true
      return () => (isDamaged = false)
    }
  }
}

/** Treats DISCONNECT as a lost connection. */
function ignoreDisconnects(): void {
  const leave = Object.getOwnPropertyDescriptor(ClientConnection.prototype, 'leave')
    ?.value as ClientConnection['leave']
  ClientConnection.prototype.leave = function () {
    leave.call(this, true)
  }
}

/** Extra delay that `delayWills` adds to the will of a lost connection. */
const LATE_SECONDS = 25 * 60

const arm = Object.getOwnPropertyDescriptor(Wills.prototype, 'arm')?.value as Wills['arm']

function delayWills(): void {
  Wills.prototype.arm = function (session, will) {
    arm.call(this, session, will && { ...will, delaySeconds: will.delaySeconds + LATE_SECONDS })
  }
}

function publishCancelledWills(): void {
  Wills.prototype.arm = function (session, will) {
    if (session.will !== undefined) void this.publisher.publish(session.will, session.rights, undefined)
    arm.call(this, session, will)
  }
}

function keepMigratedSessions({ mqtt }: BrokerNode): void {
  mqtt.sessions.departures.forget = () => undefined
}

function throwOnce(world: World): void {
  let count = 0
  world.onProcess = ({ parts: { router } }) => {
    const publish = router.publish.bind(router)
    router.publish = (...args) => {
      if (++count === 100) throw new Error('planted')
      publish(...args)
    }
  }
}

/** Treats a message that a consumer rejects as completed. */
function takeRefusedForDone({ features }: BrokerNode): void {
  const { partitionConnections } = features.queues
  const setOpen = partitionConnections.setOpen.bind(partitionConnections)
  partitionConnections.setOpen = (name, partition) => {
    const settle = partition?.settle.bind(partition)
    if (partition !== undefined && settle !== undefined)
      partition.settle = (consumer, position) => settle(consumer, position, 'done')
    setOpen(name, partition)
  }
}

/** Also delivers every 20th queue message to the most recently attached consumer. */
function deliverToTwo({ features }: BrokerNode): void {
  const { partitionConnections } = features.queues
  const setOpen = partitionConnections.setOpen.bind(partitionConnections)
  let count = 0
  partitionConnections.setOpen = (name, partition) => {
    const attach = partition?.attach.bind(partition)
    let last: QueueConsumer | undefined
    if (partition !== undefined && attach !== undefined)
      partition.attach = consumer => {
        const deliver = consumer.deliver.bind(consumer)
        consumer.deliver = delivery => {
          if (++count % 20 === 0 && last !== consumer) last?.deliver(delivery)
          return deliver(delivery)
        }
        last = consumer
        attach(consumer)
      }
    setOpen(name, partition)
  }
}

function forgetKeys(): void {
  KeyOrder.prototype.join = () => true
}

/** Holds every 20th connector message for 2 s, and then marks it done (`lose`) or delivers it (`delay`). */
function misdeliverToSender(how: 'lose' | 'delay') {
  return (world: World): void => {
    world.onProcess = ({ features: { queues } }) => {
      const { onPartitionChanged } = queues
      queues.onPartitionChanged = (name, dispatcher) => {
        const attach = dispatcher?.attach.bind(dispatcher)
        if (dispatcher !== undefined && attach !== undefined)
          dispatcher.attach = consumer => {
            const deliver = consumer.deliver.bind(consumer)
            consumer.deliver = message => {
              if (message.position % 20 !== 0) return deliver(message)
              const act =
                how === 'lose' ? () => dispatcher.settle(consumer, message, 'done') : () => deliver(message)
              world.clock.schedule(2000, act)
              return true
            }
            attach(consumer)
          }
        onPartitionChanged(name, dispatcher)
      }
    }
  }
}

/** Makes a node that hosts no queue report that it hosts every declared queue. */
function openEverywhere({ features: { queues } }: BrokerNode): void {
  const here = queues.here.bind(queues)
  queues.here = () => {
    const found = here()
    return found.length > 0 ? found : queues.declared().map(({ name }) => ({ name }) as QueueStatus)
  }
}

export const plantedBugs = {
  'disks lose committed writes': forgetCommitted,
  'a node that lost its log tail overwrites its replica': skipDiskCheck,
  'a node with an older disk overwrites its replica': skipDiskCheck,
  'messages to other nodes are acknowledged and not sent': inBrokers(forwardNotAll),
  'a failed store’s discarded writes are acknowledged': inBrokers(ignoreDiscardedWrites),
  'messages are fabricated': inBrokers(fabricateMessages),
  'a QoS 2 message is delivered twice': inBrokers(deliverTwice(2)),
  'a QoS 1 message is delivered twice': inBrokers(deliverTwice(1)),
  'a message is overtaken by later ones': inBrokers(overtake),
  'a later CONNECT does not close the old connection': inBrokers(keepOldConnections),
  'sessions are not resumed': inBrokers(discardSessions),
  'sessions never expire': keepExpiredSessions,
  'DISCONNECT with expiry 0 keeps the session': keepEndedSessions,
  'a session is discarded after a failover': inPromotedReplicas(({ mqtt }) => {
    mqtt.sessions.departures.freeze = () => 'nothing'
  }),
  'UNSUBSCRIBE does nothing': () => (SessionSubscriptions.prototype.remove = () => true),
  'a node discards its retained messages at startup': inBrokers(({ mqtt: { retained } }) => {
    const restore = retained.restore.bind(retained)
    retained.restore = async onEntry => {
      const newestMs = await restore(onEntry)
      for (const { topic } of retained.match('#')) retained.discard(topic)
      return newestMs
    }
  }),
  'a returning node keeps retained messages that were deleted': () => {
    MissedDeletions.prototype.mayInclude = () => false
  },
  'stored retained messages ignore live ones': () => {
    RetainedDelivery.prototype.beforeLive = RetainedDelivery.prototype.afterLive = () => undefined
    RetainedDelivery.prototype.holds = () => false
  },
  'a stored write is not repeated after an older one': () => (Session.prototype.deliverRepeat = () => false),
  'a retained update at the limit is acknowledged and not stored': inBrokers(({ mqtt: { retained } }) => {
    const isWithinLimits = retained.limits.isWithinLimits.bind(retained.limits)
    const publish = retained.publish.bind(retained)
    retained.limits.isWithinLimits = () => true
    retained.publish = (message, ...rest) =>
      isWithinLimits(message.topic, message.payload.length, 0) && publish(message, ...rest)
  }),
  'retained messages of other nodes are ignored': inBrokers(keepRetainedToItself),
  'retained payloads on other nodes are not fetched': inBrokers(({ retainedReplication }) => {
    retainedReplication.placement.fetch = (_entry, done) => done(undefined)
  }),
  'wills are never published': () => (WillPublisher.prototype.publish = () => Promise.resolve()),
  'a DISCONNECT is treated as a lost connection': ignoreDisconnects,
  'a will is published although its client reconnected': publishCancelledWills,
  'wills are published 25 minutes late': delayWills,
  'the will of a failed node is discarded although its session ended': inPromotedReplicas(({ mqtt }) => {
    mqtt.sessions.wills.publisher.publish = () => Promise.resolve()
  }),
  'shared groups receive nothing': inBrokers(passGroupsBy),
  'two members of a group receive one message': inBrokers(serveTwoMembers),
  'offline group members are treated as connected': inBrokers(treatOfflineAsConnected),
  'orphaned shared-subscription messages are dropped': dropOrphanedMessages,
  'Receive Maximum is ignored': ignoreReceiveMaximum,
  'expiry intervals are ignored': inBrokers(neverExpire),
  'a lost lease goes unnoticed': believeInLease,
  'a replicated node trusts its lease for 10 s': overstateLease,
  'a promoted replica never fences itself': inPromotedReplicas(({ coordinator }) => {
    coordinator.ownership.mayAcknowledge = () => true
  }),
  'a partitioned node acknowledges after its peer leases end': trustEndedPeerLeases,
  'a suspended node sends SUBACK and QoS 1 deliveries': fenceOnlyPublishers,
  'a fenced node never resumes': inBrokers(staySuspended),
  'disk corruption goes unnoticed': missDamage,
  'migrated sessions stay on the old owner': inBrokers(keepMigratedSessions),
  'rejected queue messages are treated as completed': inBrokers(takeRefusedForDone),
  'a message of a queue goes to two consumers': inBrokers(deliverToTwo),
  'a connector loses messages': misdeliverToSender('lose'),
  'a connector reorders messages': misdeliverToSender('delay'),
  'keys of an ordered queue are ignored': forgetKeys,
  'several nodes deliver from one queue': inBrokers(openEverywhere),
  'queue consumers are authorized only when they attach': () =>
    Object.defineProperty(ClientConsumer.prototype, 'isPermitted', { value: true }),
  'root clients bypass the ACL': inBrokers(({ mqtt }) => {
    const rules = mqtt.access.rules!
    const rightsOf = rules.rightsOf.bind(rules)
    rules.rightsOf = (client, own) => (client.username?.includes(':') ? rightsOf(client, own) : undefined)
  }),
  'production code throws': throwOnce,
  ...plantedBacklogBugs,
  ...plantedLossBugs,
} satisfies Record<string, Plant>

export type PlantedBug = keyof typeof plantedBugs
