/**
 * Publishes this node's statistics as retained messages under `$SYS/broker/…`, with Mosquitto's topic names, for dashboards and exporters
 * that expect them.
 *
 * Only local subscribers receive them. Unchanged values are not republished.
 */
import type { Timer } from '../../core/ports/clock.ts'
import { MovingLoad } from './load-average.ts'
import type { MqttServices } from './mqtt-services.ts'
import { brokerMessage } from './own-publications.ts'
import type { RetainedMessages } from './retained/retained-messages.ts'
import type { SessionRegistry } from './session/session-registry.ts'

interface SysTopicSources extends Pick<MqttServices, 'clock' | 'router' | 'index' | 'stats' | 'heapBytes'> {
  readonly retained: RetainedMessages
  readonly sessions: SessionRegistry
}

type Values = Readonly<Record<string, number>>

export class SysTopics {
  readonly #sources: SysTopicSources
  readonly #startedAtMs: number
  readonly #last = new Map<string, string>()
  readonly #loads = new Map<string, MovingLoad>()
  readonly #timer: Timer
  #updatedAtMs: number
  #heapBytesMax = 0

  /** `version` is the Grapevine version. `intervalMs` must be positive. */
  constructor(sources: SysTopicSources, version: string, intervalMs: number) {
    this.#sources = sources
    this.#startedAtMs = this.#updatedAtMs = sources.clock.now()
    this.#announce('version', `Grapevine ${version}`)
    this.#timer = sources.clock.repeat(intervalMs, () => this.#announceAll())
    this.#announceAll()
  }

  stop(): void {
    this.#timer.cancel()
  }

  #announceAll(): void {
    const nowMs = this.#sources.clock.now()
    this.#announce('uptime', `${Math.floor((nowMs - this.#startedAtMs) / 1000)} seconds`)
    const counters = this.#counters()
    for (const values of [counters, this.#clients(), this.#stored(), this.#heap()]) {
      for (const [name, value] of Object.entries(values)) this.#announce(name, String(value))
    }
    this.#announceLoads(counters, nowMs - this.#updatedAtMs)
    this.#updatedAtMs = nowMs
  }

  /** Totals since the node started. Only `publish/…` and `messages/dropped` are limited to PUBLISH packets. */
  #counters(): Values {
    const { stats } = this.#sources
    const dropped = stats.droppedSlowConsumer + stats.droppedQueueFull
    return {
      'bytes/received': stats.bytesReceived,
      'bytes/sent': stats.bytesSent,
      'messages/received': stats.packetsReceived,
      'messages/sent': stats.publishesSent + stats.answersSent,
      'messages/dropped': dropped,
      'publish/messages/received': stats.publishesReceived,
      'publish/messages/sent': stats.publishesSent,
      'publish/messages/dropped': dropped,
      'publish/bytes/received': stats.payloadBytesReceived,
      'publish/bytes/sent': stats.payloadBytesSent,
    }
  }

  /** `active` and `inactive` are older names that exporters still read. */
  #clients(): Values {
    const { sessions, stats } = this.#sources
    const { connectionCount } = sessions
    const offlineCount = sessions.countOffline()
    return {
      'clients/connected': connectionCount,
      'clients/active': connectionCount,
      'clients/disconnected': offlineCount,
      'clients/inactive': offlineCount,
      'clients/total': sessions.held.clientCount,
      'clients/maximum': sessions.connectionCountMax,
      'clients/expired': stats.sessionsExpired,
    }
  }

  /** A message queued for several clients counts once per client, and its size includes the topic. */
  #stored(): Values {
    const { index, retained, stats } = this.#sources
    const { subscriptionCount, sharedSubscriptionCount } = index
    const messageCount = retained.usage.count + stats.queued.messages
    return {
      'subscriptions/count': subscriptionCount - sharedSubscriptionCount,
      'shared_subscriptions/count': sharedSubscriptionCount,
      'retained messages/count': retained.usage.count,
      'messages/stored': messageCount,
      'store/messages/count': messageCount,
      'store/messages/bytes': retained.usage.byteCount + stats.queued.bytes,
    }
  }

  /** Current heap use of the process, and the highest value sampled so far. */
  #heap(): Values {
    const bytes = this.#sources.heapBytes?.()
    if (bytes === undefined) return {}
    this.#heapBytesMax = Math.max(this.#heapBytesMax, bytes)
    return { 'heap/current': bytes, 'heap/maximum': this.#heapBytesMax }
  }

  #announceLoads(counters: Values, elapsedMs: number): void {
    const { connectionsAccepted, connectsReceived } = this.#sources.stats
    const counted: Values = {
      'messages/received': counters['messages/received'] ?? 0,
      'messages/sent': counters['messages/sent'] ?? 0,
      'publish/received': counters['publish/messages/received'] ?? 0,
      'publish/sent': counters['publish/messages/sent'] ?? 0,
      'publish/dropped': counters['publish/messages/dropped'] ?? 0,
      'bytes/received': counters['bytes/received'] ?? 0,
      'bytes/sent': counters['bytes/sent'] ?? 0,
      sockets: connectionsAccepted,
      connections: connectsReceived,
    }
    for (const [name, count] of Object.entries(counted)) {
      const load = this.#loads.getOrInsertComputed(name, () => new MovingLoad())
      if (elapsedMs > 0) load.update(count, elapsedMs)
      for (const [span, perMinute] of load.averages()) {
        this.#announce(`load/${name}/${span}`, perMinute.toFixed(2))
      }
    }
  }

  #announce(name: string, text: string): void {
    if (this.#last.get(name) === text) return
    this.#last.set(name, text)
    const publication = brokerMessage(`$SYS/broker/${name}`, text, 0, true)
    this.#sources.retained.announce(publication)
    this.#sources.router.local.deliver(publication)
  }
}
