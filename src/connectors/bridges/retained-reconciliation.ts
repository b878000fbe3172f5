/**
 * Makes the retained values of both brokers converge on one connection of a bridge. The phases are:
 *
 * 1. `flushing`: the backlog is sent. Values that the remote broker sends meanwhile may be older than those in the backlog.
 * 2. `reading`: the bridge subscribes, and the remote broker replays its retained messages. They now include the backlog, so they win.
 * 3. `resending`: local values that the remote broker may lack are sent, and imported values that it has deleted are deleted.
 *
 * If both brokers changed a two-way topic during an outage, the local value wins, and subscribers get the other without its retain flag.
 */
import { pause } from '../../../core/backoff.ts'
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { BridgeDefinition } from '../../../core/ports/bridges.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { ConnectorMessage, DriverContext, SendVerdict } from '../../../core/ports/connectors.ts'
import type { RetainedEntry, TopicSet } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { isTombstone, wholeOf } from '../../../core/retained/retained-entry.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import type { BridgeImporter } from './bridge-importer.ts'
import type { BridgeSubscriptions } from './bridge-subscriptions.ts'
import { withoutMarkers } from '../../mqtt/bridges/loop-marker.ts'
import type { Acknowledge, RemoteClient } from './remote-client.ts'
import type { RetainedLedger } from './retained-ledger.ts'
import { hasResyncMark, RetainedScan, withResyncMark } from './retained-scan.ts'
import type { TopicMap } from './topic-map.ts'

const POLL_MS = 100
/** MQTT does not mark the end of a replay. It counts as complete once it has paused for this long and the remote queue is empty. */
const QUIET_MS = 1000
/** A backlog that makes no progress for this long consists of messages that the remote broker refuses. */
const STALLED_MS = 3000
/** Limit on each wait that steady traffic could prolong indefinitely. */
const WAIT_MS_MAX = 10_000
const READS_MAX = 3
/** Hosted brokers limit the subscriptions of a connection. */
const PROBES_MAX = 16
const RESEND_DELAY_MS_MAX = 3_600_000

interface ReconciliationParts {
  readonly definition: BridgeDefinition
  readonly context: DriverContext
  readonly topics: TopicMap
  readonly ledger: RetainedLedger
  readonly subscriptions: BridgeSubscriptions
  readonly importer: BridgeImporter | undefined
  readonly stateTopic: string | undefined
}

export class RetainedReconciliation {
  readonly #parts: ReconciliationParts
  readonly #scan: RetainedScan
  readonly #startWallMs: number
  #phase: 'flushing' | 'reading' | 'resending' | 'done' = 'flushing'
  /** Wall time of the latest subscription; undefined before the first. */
  #readWallMs: number | undefined
  /** Local topics for which a retained message has arrived since the latest subscription. */
  readonly #seen: TopicSet
  /** Messages that were skipped as replays of an unchanged value. */
  readonly #skipped = new Map<string, Publication>()
  /** Topics whose value the remote broker has confirmed on this connection, with the wall time of that. */
  readonly #sent = new Map<string, number>()
  /** Topics whose remote value was not retained or may be stale, so that another replay must settle them. True for a deletion. */
  readonly #contested = new Map<string, boolean>()
  #isReadDue = false
  /** True from a subscription until the remote queue is first empty. After that, an unchanged value is more likely a live message. */
  #isReplayInTransit = false
  /** Topics whose local value replaces the remote one although the replay had it. */
  readonly #outdated: TopicSet
  /** Topics of imported values that the replay did not have. */
  readonly #missing: TopicSet
  /** Topics on which messages crossed in transit, with the timer that settles each once the outbound message is confirmed. */
  readonly #crossed = new Map<string, Timer | undefined>()
  #url: string | undefined
  #canRetain = false
  /** Wall time after which local changes went to another of the bridge's brokers. */
  #missedSinceMs = Infinity
  #progressAtMs = 0
  #hasSentNewMessage = false
  #replayAtMs = 0
  #receivedCount = 0

  constructor(parts: ReconciliationParts) {
    const { definition, context, ledger } = parts
    this.#parts = parts
    this.#startWallMs = context.clock.wallNow()
    this.#seen = context.broker.retained.newTopicSet()
    this.#outdated = context.broker.retained.newTopicSet()
    this.#missing = context.broker.retained.newTopicSet()
    this.#scan = new RetainedScan(definition, context, {
      withTombstones: true,
      examine: entry => this.#examine(entry),
      propertiesOf: entry =>
        withResyncMark(
          ledger.isOwn(entry) ? withoutMarkers(entry.properties as Uint8Array) : entry.properties,
        ),
    })
  }

  /** Resolves once inbound messages flow, and continues in the background. */
  async start(client: RemoteClient, url: string): Promise<void> {
    const { definition, context, topics, ledger } = this.#parts
    this.#url = url
    this.#canRetain = definition.forwardRetain && client.canRetain
    this.#missedSinceMs = ledger.connected(url, client.isSessionPresent)
    // A session still has its subscriptions. A replay is of more use after the backlog, and can then be told from queued messages.
    const canWait = client.isSessionPresent && topics.hasTwoWayTopics && context.backlog().messages > 0
    if (!canWait) await this.#subscribe(client)
    this.#progressAtMs = context.clock.now()
    this.#run(client, url).catch((error: unknown) => {
      if (!client.isClosed) throw error
    })
  }

  stop(): void {
    if (this.#url !== undefined) this.#parts.ledger.disconnected(this.#url)
    this.#scan.stop()
    for (const topics of [this.#seen, this.#outdated, this.#missing]) topics.clear()
    for (const timer of this.#crossed.values()) timer?.cancel()
  }

  /** Imports an inbound message, unless it is a replay that brings nothing new. */
  receive(importer: BridgeImporter, message: Publication, topic: string, acknowledge: Acknowledge): void {
    if (message.qos > 0) this.#receivedCount++
    const treatment = message.retain ? this.#treatmentOf(importer, message, topic) : 'import'
    if (treatment === 'skip') importer.skip(acknowledge)
    else importer.import(treatment === 'import' ? message : { ...message, retain: false }, topic, acknowledge)
  }

  /** Called for each message that is about to be sent. */
  sending(message: ConnectorMessage): void {
    if (this.#phase !== 'flushing') return
    if (message.enqueuedUs / 1000 > this.#startWallMs) this.#hasSentNewMessage = true
    this.#progressAtMs = this.#parts.context.clock.now()
  }

  /** Called with the verdict for a retained outbound message. */
  settled(client: RemoteClient, message: ConnectorMessage, verdict: SendVerdict): void {
    const { ledger } = this.#parts
    if (verdict === 'accepted') this.#confirm(message)
    else if (verdict !== 'written') ledger.fail(message, verdict)
    else if (this.#phase !== 'done' || ledger.unconfirmed.has(message))
      client.afterRoundTrip(() => this.#confirm(message))
  }

  #confirm(message: ConnectorMessage): void {
    const { ledger, topics, importer, context } = this.#parts
    const { topic } = message
    ledger.confirm(message)
    // The scan does not return to a topic, and recording what it sent would take memory for every topic.
    const isFromScan = this.#phase === 'resending' && hasResyncMark(message.properties)
    if (this.#phase !== 'done' && !isFromScan) this.#sent.set(topic, context.clock.wallNow())
    const isImporting = importer?.isSettled(topic) === false && topics.isTwoWay(topic)
    if (!isImporting && !this.#crossed.has(topic) && !ledger.isSuperseded(message)) return
    // Each broker may now hold the other's value. Unless the remote broker sends a newer one first, it gets the local value.
    this.#crossed.get(topic)?.cancel()
    const settle = (): void => {
      this.#crossed.delete(topic)
      const entry = ledger.entryOf(topic)
      if (entry === undefined || !ledger.isOwn(entry)) return
      this.#outdated.add(topic)
      this.#scan.requestTopic(topic)
    }
    this.#crossed.set(topic, context.clock.schedule(QUIET_MS, settle))
  }

  #treatmentOf(
    importer: BridgeImporter,
    message: Publication,
    topic: string,
  ): 'import' | 'unretained' | 'skip' {
    const { ledger, topics, context } = this.#parts
    const isSyncing = this.#phase === 'flushing' || this.#phase === 'reading'
    const isFirst = this.#phase !== 'done' && this.#readWallMs !== undefined && !this.#seen.has(topic)
    if (isFirst) {
      this.#seen.add(topic)
      this.#replayAtMs = context.clock.now()
    }
    // A second message shows that the skipped one may have been live, and ahead of the replay.
    const skipped = this.#skipped.get(topic)
    if (skipped !== undefined && this.#skipped.delete(topic)) importer.import(skipped, topic, () => undefined)
    const entry = ledger.entryOf(topic)
    if (entry === undefined) return 'import'
    const isDeletion = message.payload.length === 0
    const mayBeReplay = isSyncing && isFirst && !isDeletion
    const whole = mayBeReplay ? wholeOf(entry) : undefined
    const maySkip = this.#isReplayInTransit && !this.#contested.has(topic) && importer.isSettled(topic)
    if (maySkip && whole !== undefined && this.#isSameValue(message, whole)) {
      this.#skipped.set(topic, { ...message, payload: whole.payload, properties: whole.properties })
      return 'skip'
    }
    if (!topics.isTwoWay(topic)) return 'import'
    if (isSyncing && this.#isLocalNewer(entry, isDeletion)) {
      this.#contested.set(topic, isDeletion)
      this.#isReadDue = true
      return mayBeReplay && wallMsOf(entry.stamp.time) <= (this.#readWallMs ?? 0) ? 'skip' : 'unretained'
    }
    // A remote broker that holds a value which this bridge has since replaced was restored from an old snapshot.
    const isOutdated = ledger.isOwn(message) || wallMsOf(entry.stamp.time) > this.#missedSinceMs
    if (mayBeReplay && isOutdated && !this.#sent.has(topic) && !ledger.refused.has(entry)) {
      if (whole !== undefined && Buffer.compare(whole.payload, message.payload) !== 0)
        ledger.isRemoteStateLost = true
      this.#outdated.add(topic)
      // The bridge's own message cannot be a live one, and there may be one for every topic.
      if (!ledger.isOwn(message)) this.#skipped.set(topic, message)
      return 'skip'
    }
    if (mayBeReplay && (this.#sent.get(topic) ?? 0) >= (this.#readWallMs ?? 0)) this.#isReadDue = true
    this.#contested.delete(topic)
    this.#outdated.delete(topic)
    this.#crossed.get(topic)?.cancel()
    if (ledger.unconfirmed.hasTopic(topic)) this.#crossed.set(topic, undefined)
    else this.#crossed.delete(topic)
    return 'import'
  }

  /** True if the local value may reach, or have reached, the remote broker after an inbound value left it. */
  #isLocalNewer(entry: RetainedEntry, isDeletion: boolean): boolean {
    const { ledger } = this.#parts
    if (ledger.unconfirmed.has(entry)) return !ledger.refused.has(entry) || this.#phase === 'flushing'
    if (this.#phase !== 'flushing' || ledger.isOwn(entry)) return false
    // A deletion may be the response to the value, as with a retained command. If it is older, the replay restores the value.
    return this.#sent.has(entry.topic) ? !isDeletion : ledger.hasUnknownBacklog
  }

  #isSameValue(message: Publication, local: Publication): boolean {
    const propertiesOf = ({ properties = new Uint8Array(0) }: Publication): Uint8Array =>
      withoutMarkers(properties)
    if (Buffer.compare(message.payload, local.payload) !== 0) return false
    if (this.#parts.definition.protocolVersion !== '5') return true
    // The remote value may have been published again to extend its lifetime.
    if (message.expiresAtMs !== undefined || local.expiresAtMs !== undefined) return false
    return Buffer.compare(propertiesOf(message), propertiesOf(local)) === 0
  }

  async #run(client: RemoteClient, url: string): Promise<void> {
    const { ledger, context, importer, subscriptions } = this.#parts
    await this.#flush(client)
    this.#phase = 'reading'
    if (importer !== undefined) await this.#read(client, importer)
    this.#phase = 'resending'
    this.#skipped.clear()
    await subscriptions.unsubscribeRemoved(client, url)
    // Back off, because the remote broker may be disconnecting for a value at QoS 0 or a subscription of this phase.
    const delayMs = ledger.interruptedResends < 2 ? 0 : QUIET_MS * 4 ** (ledger.interruptedResends - 1)
    const resendAtMs = context.clock.now() + Math.min(delayMs, RESEND_DELAY_MS_MAX)
    await this.#until(client, () => context.clock.now() >= resendAtMs)
    ledger.interruptedResends++
    this.#scan.request()
    await this.#until(client, () => !this.#scan.isRunning)
    const endMs = context.clock.now() + WAIT_MS_MAX
    await this.#until(client, () => context.backlog().messages === 0 || context.clock.now() > endMs)
    await this.#roundTrip(client)
    ledger.isRemoteStateLost = false
    for (
      let entries = this.#takeMissing();
      importer !== undefined && entries.length > 0;
      entries = this.#takeMissing()
    )
      await this.#deleteIfAbsent(client, importer, entries)
    ledger.interruptedResends = 0
    this.#phase = 'done'
    for (const record of [this.#seen, this.#missing, this.#sent, this.#contested]) record.clear()
  }

  async #flush(client: RemoteClient): Promise<void> {
    const { ledger, context } = this.#parts
    const { clock } = context
    const endMs = clock.now() + WAIT_MS_MAX
    const isSent = (): boolean => context.backlog().messages === 0 || this.#hasSentNewMessage
    const isOver = (): boolean => isSent() || clock.now() - this.#progressAtMs > STALLED_MS
    await this.#until(client, () => isOver() || clock.now() > endMs)
    if (this.#readWallMs === undefined && !isOver()) {
      // The session may lack a subscription that has been added to the definition.
      await this.#subscribe(client)
      this.#isReadDue = true
    }
    await this.#until(client, isOver)
    if (isSent()) ledger.hasUnknownBacklog = false
    if (this.#readWallMs === undefined) await this.#untilDrained(client, () => endMs)
  }

  async #read(client: RemoteClient, importer: BridgeImporter): Promise<void> {
    const { clock } = this.#parts.context
    for (let reads = 0; reads < READS_MAX; reads++) {
      if (this.#readWallMs === undefined || this.#isReadDue) await this.#subscribe(client)
      else if (reads > 0) break
      await this.#untilDrained(client, () => this.#replayAtMs + WAIT_MS_MAX)
      this.#isReplayInTransit = false
      const isQuiet = (): boolean => clock.now() - this.#replayAtMs >= QUIET_MS
      do {
        await this.#until(client, isQuiet)
        await this.#untilDrained(client, () => this.#replayAtMs + WAIT_MS_MAX)
      } while (!isQuiet())
    }
    // A deletion was held back for a local change that has turned out not to exist.
    for (const [topic, isDeletion] of this.#contested) {
      const entry = this.#parts.ledger.entryOf(topic)
      if (!isDeletion || entry === undefined || this.#seen.has(topic) || this.#sent.has(topic)) continue
      if (!this.#parts.ledger.unconfirmed.has(entry)) importer.delete(topic)
    }
    await this.#until(client, () => importer.isIdle || clock.now() > this.#replayAtMs + WAIT_MS_MAX)
  }

  async #subscribe(client: RemoteClient): Promise<void> {
    const { context, subscriptions } = this.#parts
    this.#isReadDue = false
    this.#isReplayInTransit = true
    this.#seen.clear()
    this.#skipped.clear()
    this.#readWallMs = context.clock.wallNow()
    await subscriptions.subscribe(client)
    this.#replayAtMs = context.clock.now()
  }

  /** Decides whether the scan sends a local value, and collects the imported values that the replay did not have. */
  #examine(entry: RetainedEntry): boolean {
    return entry.topic !== this.#parts.stateTopic && this.#isLacking(entry) && this.#canRetain
  }

  #isLacking(entry: RetainedEntry): boolean {
    const { ledger, topics, subscriptions, definition } = this.#parts
    const { topic } = entry
    if (this.#outdated.delete(topic)) return true
    if (this.#phase !== 'resending' || ledger.refused.has(entry)) return false
    // A value from after the connection began has come from the remote broker, or goes there through the backlog.
    if (wallMsOf(entry.stamp.time) > this.#startWallMs) return false
    if (ledger.unconfirmed.has(entry)) return true
    if (isTombstone(entry) || this.#sent.has(topic)) return false
    const isTwoWay = topics.isTwoWay(topic)
    if (subscriptions.refusal !== undefined && (isTwoWay || ledger.isOwn(entry))) {
      // Without the subscription, the replay says nothing about this topic. If that is denied, the topic is in effect outbound only.
      const access = topics.sourcesOf(topic).map(source => subscriptions.accessTo(source))
      if (access.includes('unknown') || (access.includes('denied') && ledger.isOwn(entry))) return false
    }
    if (!ledger.isOwn(entry))
      return ledger.mayExport(entry, definition.relay) && !(isTwoWay && this.#seen.has(topic))
    if (this.#seen.has(topic)) ledger.lostRemotely.delete(entry)
    else if (ledger.isRemoteStateLost) ledger.lostRemotely.add(entry)
    else if (!ledger.lostRemotely.has(entry)) this.#missing.add(topic)
    return isTwoWay && ledger.lostRemotely.has(entry)
  }

  /** Removes and returns the next missing values that have not changed since the scan. */
  #takeMissing(): RetainedEntry[] {
    const { ledger } = this.#parts
    const entries: RetainedEntry[] = []
    for (const topic of this.#missing) {
      this.#missing.delete(topic)
      const entry = ledger.entryOf(topic)
      if (entry !== undefined && ledger.isOwn(entry) && wallMsOf(entry.stamp.time) <= this.#startWallMs)
        entries.push(entry)
      if (entries.length === PROBES_MAX) break
    }
    return entries
  }

  /**
   * Deletes the values that the remote broker no longer has. Absence from the replay is no proof: brokers truncate a long replay, and
   * some replay nothing for a wildcard. Each topic is therefore asked for by name.
   */
  async #deleteIfAbsent(
    client: RemoteClient,
    importer: BridgeImporter,
    entries: RetainedEntry[],
  ): Promise<void> {
    const { topics, subscriptions, ledger, context } = this.#parts
    const probed: string[] = []
    const verified: RetainedEntry[] = []
    for (const entry of entries) {
      const sources = topics.sourcesOf(entry.topic)
      let isReadable = sources.length > 0
      for (const topic of sources.filter(source => !subscriptions.has(source))) {
        const [code = reason.unspecifiedError] = await client.subscribe([{ topic, qos: 0, rap: true }])
        if (code < reason.unspecifiedError) probed.push(topic)
        else isReadable = false
      }
      if (isReadable) verified.push(entry)
    }
    if (probed.length + verified.length === 0) return
    const quietAtMs = context.clock.now() + QUIET_MS
    await this.#until(client, () => context.clock.now() >= quietAtMs)
    for (const topic of probed) await client.unsubscribe(topic)
    // `stop` has cleared `#seen` if the connection has ended.
    if (client.isClosed) return
    for (const { topic, stamp } of verified)
      if (!this.#seen.has(topic) && ledger.entryOf(topic)?.stamp.time === stamp.time) importer.delete(topic)
  }

  /** Waits for a round trip in which the remote broker could have sent a queued message but did not, at most until `endMs`. */
  async #untilDrained(client: RemoteClient, endMs: () => number): Promise<void> {
    const { importer, context } = this.#parts
    while (context.clock.now() < endMs()) {
      const count = importer?.isIdle === false ? -1 : this.#receivedCount
      await this.#roundTrip(client)
      if (count === this.#receivedCount) return
    }
  }

  async #roundTrip(client: RemoteClient): Promise<void> {
    let isDone = false
    client.afterRoundTrip(() => (isDone = true))
    await this.#until(client, () => isDone)
  }

  /** Rejects if the connection ends first. */
  async #until(client: RemoteClient, isDone: () => boolean): Promise<void> {
    while (!client.isClosed && !isDone()) await pause(this.#parts.context.clock, POLL_MS)
    if (client.isClosed) throw new Error('the connection has ended')
  }
}
