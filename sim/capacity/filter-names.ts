/** Generates subscription filters and probe topics from numbers, identically in every thread. */

/** Exact filters cycle through at least this many `site/<n>` prefixes. A `wildcardFilter` begins with a prefix of the same form. */
const SITES_MIN = 1_000

/** Returns the non-wildcard filter with this cluster-wide number. */
export function exactFilter(number: number, sites: number): string {
  return `site/${number % Math.max(SITES_MIN, sites)}/device/${number}/state`
}

/** Returns a wildcard filter with the device's id. Each `shape` has a different number of levels. */
export function deviceFilter(device: number, shape: number): string {
  return `devices/${device}/${'in/'.repeat(shape)}#`
}

export function wildcardFilter(number: number): string {
  return `site/${number}/device/+/alarm/#`
}

/** Returns a topic that only `wildcardFilter(number)` matches. */
export function alarmTopic(number: number, device: number): string {
  return `site/${number}/device/${device}/alarm/${device % 7}`
}

/** Returns the group and filter of shared subscription `number`. */
export function sharedFilter(number: number): { readonly group: string; readonly filter: string } {
  return { group: `workers-${number % 10}`, filter: `site/${number}/device/+/event` }
}

/** Returns a topic that no generated filter matches. Only its device id keeps it from matching `deviceFilter` shapes 0 to `shapes` - 1. */
export function unsubscribedTopic(number: number, shapes = 0): string {
  if (shapes === 0) return `plant/${number % 1_000}/device/${number}/state`
  return `devices/x${number}/${'in/'.repeat(shapes - 1)}state`
}

export function clientName(number: number): string {
  return `device-${String(number).padStart(10, '0')}`
}

export function deviceTopic(device: number, suffix: string): string {
  return `fleet/${clientName(device)}/${suffix}`
}

export const WILL_PAYLOAD = 'offline'
