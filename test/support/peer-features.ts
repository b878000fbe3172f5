import { capabilities, LEVEL_SHIFT, ownFeatures, type Capability } from '../../core/capabilities.ts'

/** Returns the `features` of a hello from a release that lacks the capability. */
export function featuresWithout(capability: Capability): number {
  const needed = capabilities[capability]
  if ('bit' in needed) return ownFeatures & ~(1 << needed.bit)
  return (ownFeatures % 2 ** LEVEL_SHIFT) | ((needed.protocolLevel - 1) << LEVEL_SHIFT)
}
