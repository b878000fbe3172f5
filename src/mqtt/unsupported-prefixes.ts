/**
 * EMQX's topic prefixes for features that this broker lacks or, without a delay connector, has not enabled. Their use is logged but not
 * refused, because they are valid topics: an application may subscribe to them, or bridge them to EMQX.
 */

const PREFIX = /^(?:\$tenant\/[^/]+\/)?\$(delayed|exclusive)\//

type UnsupportedFeature = 'delayed' | 'exclusive'

/** Takes a full topic or filter, which may be a tenant's. */
export function unsupportedFeatureOf(topic: string): UnsupportedFeature | undefined {
  return PREFIX.exec(topic)?.[1] as UnsupportedFeature | undefined
}
