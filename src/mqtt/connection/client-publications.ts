/**
 * Publisher state of one session: QoS 2 messages awaiting PUBREL, and whether all destinations have accepted the
 * messages published on its closed connections.
 *
 * It neither routes nor acknowledges. Invariant: for a journaled session, a receipt is appended to the journal before
 * PUBREC is sent.
 */
import type { ClientId } from '../../../core/ids.ts'
import type { ReceivedRecord, SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { MessageId } from '../../../core/publication.ts'

type PublicationsJournal = Pick<SessionJournal, 'putReceived' | 'deleteReceived'>

/** A QoS 2 message from the client that is awaiting PUBREL. */
export interface Receipt {
  /** The id under which the message was routed. If undefined, a retransmission is not routed again. */
  readonly id: MessageId | undefined
  /** Set if a previous owner of the session received the message, so local sessions may lack it. */
  readonly isFromElsewhere?: true
  /** `outstanding` is the number of destinations that have not yet accepted the message. */
  readonly acceptance: { readonly outstanding: number }
}

/** The `acceptance` of a restored receipt. It never settles, because the destinations that accepted the message are unknown. */
const unknownAcceptance = { outstanding: 1 }

/** The session fields that publisher state depends on. */
interface Publisher {
  readonly clientId: ClientId
  readonly isJournaled: boolean
}

export class ClientPublications {
  readonly #publisher: Publisher
  readonly #journal: PublicationsJournal
  /** QoS 2 messages between PUBLISH and PUBREL, by packet identifier. */
  readonly #received = new Map<number, Receipt>()
  /**
   * Closed connections, and acceptances of migrated forwards, with publishes that some destination has not accepted yet. Also closed
   * connections with a SUBSCRIBE that is still waiting for its barrier.
   */
  readonly #unsettled = new Set<object>()
  #onSettled: (() => void) | undefined

  constructor(publisher: Publisher, journal: PublicationsJournal) {
    this.#publisher = publisher
    this.#journal = journal
  }

  /** Restores receipts from the journal or from a migrated session. */
  restore(received: readonly ReceivedRecord[]): void {
    for (const { packetId, ...receipt } of received)
      this.#received.set(packetId, { ...receipt, acceptance: unknownAcceptance })
  }

  /** Returns the unreleased receipt for `packetId`. If one exists, a PUBLISH is a duplicate [MQTT-4.3.3-10]. */
  receipt(packetId: number): Receipt | undefined {
    return this.#received.get(packetId)
  }

  /**
   * Records a QoS 2 PUBLISH routed under `id`. Call it in the same atomic journal write that delivers the message to
   * local sessions. `acceptance` tracks whether all destinations have accepted it.
   */
  receive(packetId: number, id: MessageId | undefined, acceptance: Receipt['acceptance']): void {
    const before = this.#received.get(packetId)
    this.#received.set(packetId, { id, acceptance })
    const isNew = before === undefined || before.isFromElsewhere === true
    if (isNew && this.#publisher.isJournaled)
      this.#journal.putReceived(this.#publisher.clientId, packetId, id)
  }

  /** Handles PUBREL by freeing the packet identifier. Returns false if it was not in use. */
  releaseReceived(packetId: number): boolean {
    if (!this.#received.delete(packetId)) return false
    if (this.#publisher.isJournaled) this.#journal.deleteReceived(this.#publisher.clientId, packetId)
    return true
  }

  /** Tracks a closed connection or the acceptance of migrated forwards until `settled` is called for it. */
  awaitSettlement(connection: object): void {
    this.#unsettled.add(connection)
  }

  settled(connection: object): void {
    this.#unsettled.delete(connection)
    if (this.#unsettled.size > 0) return
    const onSettled = this.#onSettled
    this.#onSettled = undefined
    onSettled?.()
  }

  /** Calls `done`, possibly at once, when everything passed to `awaitSettlement` is settled. Replaces an earlier callback. */
  whenSettled(done: () => void): void {
    if (this.#unsettled.size === 0) done()
    else this.#onSettled = done
  }

  /** Yields the unreleased QoS 2 receipts. A receipt carries a message id only if some destination may lack the message. */
  *receipts(): Iterable<ReceivedRecord> {
    for (const [packetId, { id, isFromElsewhere, acceptance }] of this.#received) {
      const isSettled = acceptance.outstanding === 0
      yield isSettled
        ? { packetId, id: undefined }
        : { packetId, id, ...(isFromElsewhere && { isFromElsewhere }) }
    }
  }
}
