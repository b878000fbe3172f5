/**
 * EMQX's topic prefixes for features that this broker lacks or, without a delay connector, has not enabled. A request for such a feature
 * is refused. With `mqtt.onUnsupportedPrefix: accept` they are ordinary topics, as in Mosquitto, and their use is only logged.
 */

const PREFIX = /^(?:\$tenant\/[^/]+\/)?\$(delayed|exclusive)\//

type UnsupportedFeature = 'delayed' | 'exclusive'

/** Takes a full topic or filter, which may be a tenant's. */
export function unsupportedFeatureOf(topic: string): UnsupportedFeature | undefined {
  return PREFIX.exec(topic)?.[1] as UnsupportedFeature | undefined
}
