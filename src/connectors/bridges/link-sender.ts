/**
 * A cluster link's driver. It sends messages that match the link's filters and, if one is in use, the remote cluster's subscription
 * summary. Retained messages are sent regardless of the summary, with their timestamps.
 */
import type { Dial, LinkDefinition } from '../../../core/ports/bridges.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type {
  ConnectorDriver,
  ConnectorMessage,
  Destination,
  DestinationEvents,
  DriverContext,
} from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { LINK_PROPERTY } from '../../mqtt/wire/properties.ts'
import { InterestSummary } from '../../mqtt/bridges/interest-summary.ts'
import { greeting, INTEREST_TOPIC, withHeader } from '../../mqtt/bridges/link-protocol.ts'
import { markCrossed } from '../../mqtt/bridges/loop-marker.ts'
import { RemoteBroker, type Translation } from './remote-broker.ts'
import { hasResyncMark, RetainedScan, withoutResyncMark, withResyncMark } from './retained-scan.ts'

const DROP_CHECK_INTERVAL_MS = 1000

export class LinkSender implements ConnectorDriver {
  readonly #definition: LinkDefinition
  readonly #context: DriverContext
  readonly #remote: RemoteBroker
  readonly #scan: RetainedScan
  readonly #dropChecks: Timer | undefined
  /** The remote cluster's latest subscription summary, kept across reconnects. If undefined, every topic is sent. */
  #interest: InterestSummary | undefined

  constructor(definition: LinkDefinition, context: DriverContext, dial: Dial) {
    this.#definition = definition
    this.#context = context
    this.#remote = new RemoteBroker(definition, context, dial)
    this.#scan = new RetainedScan(definition, context, {
      withTombstones: true,
      propertiesOf: ({ properties }) => withResyncMark(properties),
    })
    if (context.isTest) return
    this.#scan.request()
    this.#scan.includeLate()
    let { dropped } = context.backlog()
    this.#dropChecks = context.clock.repeat(DROP_CHECK_INTERVAL_MS, () => {
      const before = dropped
      dropped = context.backlog().dropped
      if (dropped !== before) this.#scan.request()
    })
  }

  async open(events: DestinationEvents): Promise<Destination> {
    const { name, maxAgeMs } = this.#definition
    const { cluster } = this.#context
    const client = await this.#remote.withNextUrl(url =>
      this.#remote.connect(
        url,
        {
          version: 5,
          clientId: `grapevine-link-${cluster}`,
          sessionExpirySeconds: 0,
          userProperties: { [LINK_PROPERTY]: greeting(cluster, name) },
        },
        {
          onMessage: (message, acknowledge) => {
            if (message.topic === INTEREST_TOPIC && this.#definition.interest)
              this.#interest = InterestSummary.decode(message.payload)
            acknowledge()
          },
          onLost: error => events.lost(error.message),
        },
      ),
    )
    const { userProperties } = await client.connected
    if (userProperties?.[LINK_PROPERTY] !== greeting(name, cluster)) {
      client.close()
      throw new Error('the remote broker does not support cluster links; upgrade it, or use type: mqtt')
    }
    events.watchProgress?.(client.progress)
    // Retained messages may have expired from the backlog while the link was down, so all are enqueued again.
    if (maxAgeMs !== undefined && !this.#context.isTest) this.#scan.request()
    return this.#remote.destination(client, { translate })
  }

  wants({ topic, retain }: Publication): boolean {
    return retain || this.#interest === undefined || this.#interest.matches(topic)
  }

  resync(): void {
    this.#scan.request()
  }

  stop(): void {
    this.#scan.stop()
    this.#dropChecks?.cancel()
  }
}

/** Sends every message at QoS 1; the link header marks those that were QoS 0. RETAIN is set only if there is a retained timestamp. */
function translate(message: ConnectorMessage): Translation {
  const { topic, stamp } = message
  let properties = markCrossed('link', message)
  const isResync = stamp !== undefined && hasResyncMark(properties)
  if (isResync) properties = withoutResyncMark(properties)
  const header = { qos: message.qos === 0 ? 0 : 1, stamp, isResync } as const
  return { topic, qos: 1, retain: stamp !== undefined, properties: withHeader(header, properties) }
}
