/**
 * Pauses publishers while a node that lost its lease learns its peers' subscriptions again (PROTOCOL 3.4).
 *
 * Until then, every message would be spooled for every peer. In a large cluster, that work keeps the node from ever restoring its links.
 */
import type { Timer } from '../../core/ports/clock.ts'
import type { InterestExchange } from '../../gossip/interest-exchange.ts'
import type { MqttBroker } from '../mqtt/mqtt-broker.ts'
import type { BrokerPorts } from './broker-ports.ts'

/** Spooling for this many peers is affordable, so publishers need not wait for the last ones. */
const UNKNOWN_PEERS_MAX = 2
/** The pause ends if no further peer becomes known for this long. */
const PROGRESS_TIMEOUT_MS = 20_000

interface RecoveryComponents extends Pick<BrokerPorts, 'clock' | 'logger'> {
  readonly interest: Pick<InterestExchange, 'markStale' | 'missing' | 'onSynchronizedChanged'>
  readonly mqtt: Pick<MqttBroker, 'setPublishersPaused'>
}

export class RouteRecovery {
  readonly #components: RecoveryComponents
  /** Defined while publishers are paused. */
  #timeout: Timer | undefined
  #unknownCount = 0

  constructor(components: RecoveryComponents) {
    this.#components = components
    components.interest.onSynchronizedChanged(() => {
      if (this.#timeout !== undefined && components.interest.missing.length < this.#unknownCount)
        this.#restartTimeout()
    })
  }

  /** Call before routing resumes, because peers may have confirmed subscriptions without this node. */
  begin(): void {
    const { interest, mqtt, logger } = this.#components
    interest.markStale()
    if (interest.missing.length <= UNKNOWN_PEERS_MAX) return
    logger.info("QoS 1 and 2 publishers wait until this node has fetched its peers' subscriptions", {
      event: 'interest.recovering',
      peers: interest.missing.length,
    })
    mqtt.setPublishersPaused(true)
    this.#restartTimeout()
  }

  stop(): void {
    this.#timeout?.cancel()
    this.#timeout = undefined
  }

  #restartTimeout(): void {
    const { interest, mqtt, clock } = this.#components
    this.#unknownCount = interest.missing.length
    this.#timeout?.cancel()
    this.#timeout = clock.schedule(this.#unknownCount > UNKNOWN_PEERS_MAX ? PROGRESS_TIMEOUT_MS : 0, () => {
      this.#timeout = undefined
      mqtt.setPublishersPaused(false)
    })
  }
}
