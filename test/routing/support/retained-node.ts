import { BatchSender } from '../../../routing/retained/batch-sender.ts'
import { receiveRetainedFrames } from '../../../routing/retained/retained-channel.ts'
import { RetainedPlacement } from '../../../routing/retained/retained-placement.ts'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { RetainedSync } from '../../../routing/retained/retained-sync.ts'
import type { FaultFreeMesh, MeshTransport } from '../../support/simulated/fault-free-mesh.ts'
import type { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { LogFields, Logger } from '../../../core/ports/logger.ts'
import { unlimitedCapacity } from '../../../sim/ports/unlimited-capacity.ts'
import type { Publication } from '../../../core/publication.ts'
import { isAbsent, isTombstone } from '../../../core/retained/retained-entry.ts'
import { Timeline } from '../../../core/timeline.ts'
import type { MqttOptions } from '../../../src/mqtt/mqtt-options.ts'
import { RetainedMessages } from '../../../src/mqtt/retained/retained-messages.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { StoreRetainedJournal } from '../../../src/storage/store-retained-journal.ts'
import { StoreSessionJournal } from '../../../src/storage/store-session-journal.ts'
import { defaultOptions } from '../../mqtt/support/mqtt-harness.ts'
import { silentLogger } from '../../support/silent-logger.ts'

export const DIGEST_MS = 1000
export const NOW_MS = 1_800_000_000_000
export const INLINE_BYTES_MAX = 100

/** One node's retained messages, with synchronization and payload placement. Its wall clock can be skewed. */
export class RetainedNode {
  readonly nodeId: string
  readonly incarnation: number
  readonly startedAtMs: number
  readonly transport: MeshTransport
  readonly messages: RetainedMessages
  readonly placement: RetainedPlacement
  readonly sync: RetainedSync
  readonly channelStats: { readonly rejected: number }
  readonly room = { ...unlimitedCapacity }
  readonly stats = { retainedRefused: 0, retainedFromFuture: 0 }
  readonly warnings: { readonly message: string; readonly fields: LogFields | undefined }[] = []
  isReceiving = true
  /** The node's stored data, which survives a restart. */
  readonly disk: Map<string, Uint8Array>
  skewMs = 0

  /** `disk` is the disk of an earlier incarnation. */
  constructor(
    time: VirtualClock,
    network: FaultFreeMesh,
    nodeId: string,
    incarnation: number,
    disk = new Map<string, Uint8Array>(),
    options: Partial<MqttOptions> = {},
  ) {
    this.disk = disk
    this.nodeId = nodeId
    this.startedAtMs = NOW_MS + time.now()
    this.incarnation = incarnation
    const clock: Clock = {
      now: () => time.now(),
      wallNow: () => NOW_MS + time.now() + this.skewMs,
      suspendedMs: () => 0,
      schedule: (delayMs, task) => time.schedule(delayMs, task),
      repeat: (intervalMs, task) => time.repeat(intervalMs, task),
      defer: task => time.defer(task),
    }
    const timeline = new Timeline(clock)
    const logger: Logger = {
      ...silentLogger,
      warn: (message, fields) => void this.warnings.push({ message, fields }),
    }
    this.transport = network.transport(nodeId)
    const { transport } = this
    const writer = new JournalWriter(new MemoryStore({ clock, entries: disk }))
    const journal = new StoreSessionJournal(writer)
    this.placement = new RetainedPlacement(
      { transport, journal, clock, logger },
      { nodeId, cluster: 'test', inlineBytesMax: INLINE_BYTES_MAX, intervalMs: DIGEST_MS },
    )
    this.messages = new RetainedMessages(
      new TopicTreeRetainedIndex(),
      new StoreRetainedJournal(writer),
      this.placement,
      {
        clock,
        timeline,
        room: this.room,
        logger,
        journal,
        stats: this.stats as never,
        options: { ...defaultOptions, retainedMessagesMax: 10_000, ...options },
      },
    )
    this.placement.serve(this.messages, { latestOf: ({ topic }) => this.messages.entryOf(topic) })
    this.messages.start(incarnation, { isReceiving: () => this.isReceiving, pauseMsMin: 3 * DIGEST_MS })
    const parts = { transport, replica: this.messages, placement: this.placement, clock, timeline }
    const batches = new BatchSender(
      { ...parts, interestedIn: () => [], isResponsive: peer => transport.isUp(peer) },
      nodeId,
    )
    this.sync = new RetainedSync(
      { ...parts, journal, logger, clockSync: transport },
      { digestIntervalMs: DIGEST_MS },
    )
    const unused = { sharedIndex: { handle: () => false }, clockSync: { handle: () => undefined } }
    this.channelStats = receiveRetainedFrames(transport, { ...parts, ...unused, batches, sync: this.sync })
    transport.start(nodeId, incarnation)
    this.sync.start()
    this.placement.start()
  }

  /** Restores the retained messages from `disk`. Call it before `meet`. */
  async restore(): Promise<void> {
    await this.messages.restore(() => undefined)
  }

  /** Retains the message here and on the nodes in `reached`. */
  publish(topic: string, payload: string, expiresAtMs?: number, reached: readonly RetainedNode[] = []): void {
    const publication: Publication = {
      topic,
      payload: Buffer.from(payload),
      qos: 1,
      retain: true,
      properties: undefined,
      expiresAtMs,
      publisher: 'p',
    }
    this.messages.publish(publication)
    const { stamp } = publication
    if (stamp === undefined) throw new Error('it was not retained')
    for (const { messages } of reached) messages.apply({ ...publication, stamp })
  }

  /** Reads the topic as a new subscriber would. `payload` is undefined while pending, or if no message or payload is available. */
  read(topic: string): { payload: string | undefined; isDone: boolean } {
    const answer: { payload: string | undefined; isDone: boolean } = { payload: undefined, isDone: false }
    this.messages.complete(topic, whole => {
      answer.payload = whole && String(whole.payload)
      answer.isDone = true
    })
    return answer
  }

  /** True if this node stores the payload of the topic's message. */
  holds(topic: string): boolean {
    const entry = this.messages.entryOf(topic)
    return entry !== undefined && !isAbsent(entry) && !isTombstone(entry)
  }

  /** Payloads by topic; undefined if only other nodes store the payload, or if it must be read from disk. */
  get contents(): Record<string, string | undefined> {
    const found = this.messages
      .match('#')
      .map(message => [message.topic, isAbsent(message) ? undefined : this.read(message.topic).payload])
    return Object.fromEntries(found.sort()) as Record<string, string | undefined>
  }

  kill(): void {
    this.isReceiving = false
    this.sync.stop()
    this.placement.stop()
    void this.transport.close()
  }
}

/** Makes exactly these nodes members of one cluster. */
export function meet(members: readonly RetainedNode[]): void {
  for (const node of members) {
    const peers = members
      .filter(other => other !== node)
      .map(({ nodeId, incarnation, startedAtMs, transport }) => ({
        nodeId,
        incarnation,
        startedAtMs,
        ...transport.self,
      }))
    node.transport.setMembers(peers)
    node.placement.setMembers(members.map(({ nodeId }) => ({ nodeId, state: 'ready' })))
    node.sync.setMembers(peers as never)
  }
}
