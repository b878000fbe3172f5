export const outages = ['restart', 'crash', 'death'] as const
export type Outage = (typeof outages)[number]

/** The last two switch the cluster's subscription mode. */
export const fleetEvents = [...outages, 'to-etcd', 'to-gossip'] as const
export type FleetEvent = (typeof fleetEvents)[number]

/** Before each outage, a message is queued for one in this many sessions. No session is used twice. */
export const RETURNING_EVERY = 25

/** Parses a comma-separated list of events, or explains what is wrong with it. */
export function parseFleetEvents(list: string): readonly FleetEvent[] | { readonly mistake: string } {
  const events = list.split(',').map(name => fleetEvents.find(event => event === name))
  if (!events.every(event => event !== undefined))
    return { mistake: `--events takes a comma-separated list of ${fleetEvents.join(', ')}` }
  if (events.slice(0, -1).includes('death'))
    return { mistake: '--events: death must come last, because the node does not return' }
  return events.length > RETURNING_EVERY
    ? { mistake: `--events takes at most ${RETURNING_EVERY} events` }
    : events
}
