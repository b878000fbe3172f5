/**
 * Publishes messages that do not arrive on a client connection, such as wills, presence events and messages from the
 * admin API.
 *
 * It validates nothing. Callers can wait until the journal has committed and, at QoS ≥ 1, each destination node, or the outbox for it, has
 * the message.
 */
import type { Acceptance } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { isQueueFilter } from '../../core/queue-names.ts'
import type { MqttServices } from './mqtt-services.ts'

const ignoredAcceptance: Acceptance = { expect() {}, settle() {}, requireCommitted() {} }

type OwnServices = Pick<MqttServices, 'router' | 'retained' | 'options' | 'journal'>

/** Returns a message from the broker itself, without properties or expiry. */
export function brokerMessage(topic: string, text: string, qos: QoS, retain: boolean): Publication {
  const payload = Buffer.from(text)
  return { topic, payload, qos, retain, properties: undefined, expiresAtMs: undefined, publisher: '' }
}

export class OwnPublications {
  readonly #services: OwnServices
  /** Acceptances to recheck after each journal commit. */
  #uncommitted: ClusterAcceptance[] = []

  constructor(services: OwnServices) {
    this.#services = services
    services.journal.onCommitted(() => {
      if (this.#uncommitted.length > 0) this.#uncommitted = this.#uncommitted.filter(one => !one.check())
    })
  }

  /** Publishes without waiting for acceptance. */
  publish(message: Publication, acceptance: Acceptance = ignoredAcceptance): void {
    const { options, retained, router } = this.#services
    if (message.retain && options.retainAvailable) retained.publish(message) // [MQTT-3.1.2-15]
    router.publish(message, message.qos === 0 ? undefined : acceptance)
  }

  /**
   * Resolves after the local commit and, at QoS ≥ 1, once each destination node, or the outbox for it, has the message. Resolves to false
   * if the message was refused because its target queue is full or unknown.
   */
  publishAndWait(message: Publication): Promise<boolean> {
    return new Promise(resolve => {
      const acceptance = new ClusterAcceptance(this.#services.journal, isQueueFilter(message.topic), resolve)
      this.publish(message, acceptance)
      if (!acceptance.routed()) this.#uncommitted.push(acceptance)
    })
  }
}

/** Calls back once, after the peers have accepted and the journal has committed. */
class ClusterAcceptance implements Acceptance {
  readonly #journal: OwnServices['journal']
  readonly #done: (isTaken: boolean) => void
  readonly refuse: Acceptance['refuse']
  #isRefused = false
  #expected = 0
  #sequence = 0
  #isRouted = false
  #isDone = false

  constructor(journal: OwnServices['journal'], isRefusable: boolean, done: (isTaken: boolean) => void) {
    this.#journal = journal
    this.#done = done
    if (isRefusable)
      this.refuse = () => {
        this.#isRefused = true
      }
  }

  expect(): void {
    this.#expected++
  }

  settle(): void {
    this.#expected--
    this.check()
  }

  requireCommitted(storeSequence: number): void {
    this.#sequence = Math.max(this.#sequence, storeSequence)
  }

  /** Call once routing has finished. Returns true if the callback has run, so that no further `check` is needed. */
  routed(): boolean {
    this.#isRouted = true
    // A retained message, even at QoS 0, has been appended to the journal by now.
    this.#sequence = Math.max(this.#sequence, this.#journal.appended)
    return this.check()
  }

  check(): boolean {
    const isComplete = this.#isRouted && this.#expected === 0 && this.#journal.committed >= this.#sequence
    if (!isComplete || this.#isDone) return this.#isDone
    this.#isDone = true
    this.#done(!this.#isRefused)
    return true
  }
}
