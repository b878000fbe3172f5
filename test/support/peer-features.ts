import { capabilities, LEVEL_SHIFT, ownFeatures, type Capability } from '../../core/capabilities.ts'

/** Returns the `features` of a hello from a release that lacks the capability. */
export function featuresWithout(capability: Capability): number {
  return (ownFeatures % 2 ** LEVEL_SHIFT) | ((capabilities[capability].protocolLevel - 1) << LEVEL_SHIFT)
}
