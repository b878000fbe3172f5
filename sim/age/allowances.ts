import { limits } from '../../core/limits.ts'
import type { Census, Place } from './census.ts'
import { DEVICES } from './fleet.ts'

/** State that outlives its node by design. It is left out of the figures, and checked against its own limit. */
export interface Allowance {
  readonly name: string
  readonly place: Place
  /** Matches the names of its classes. */
  readonly classes: RegExp
  readonly rule: string
  /** Returns the limit in bytes, for the whole cluster. */
  readonly limit: (census: Census) => number
}

/** The incarnations for which a session or a node may keep a watermark. */
function remembered({ incarnations }: Census): number {
  return Math.min(incarnations, limits.watermarksMax)
}

export const allowances: readonly Allowance[] = [
  {
    name: 'fence records',
    place: 'etcd',
    classes: /^former\/$/,
    rule: '256 B per member id',
    limit: ({ memberIds }) => 256 * memberIds,
  },
  {
    name: 'QoS 2 watermarks',
    place: 'migration',
    classes: /^watermarks$/,
    rule: '32 B per incarnation',
    limit: census => 32 * remembered(census),
  },
  {
    name: 'QoS 2 watermarks',
    place: 'disk',
    classes: /^seen-(watermarks|ceilings)\/$/,
    rule: '32 B per incarnation, device and replica',
    limit: census => 32 * remembered(census) * DEVICES * 2,
  },
  {
    name: 'QoS 2 watermarks',
    place: 'heap',
    classes: /^(SeenMessages|SeenNumbers|NumberSet)\.|^StoreWatermarkArchive\..*\.ceilings /,
    rule: '1 KB per incarnation and member',
    limit: census => 1000 * remembered(census) * census.members,
  },
]
