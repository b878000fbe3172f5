export interface Size {
  readonly count: number
  readonly bytes: number
}

/** The parts of a figure, by name. */
export type Classes = ReadonlyMap<string, Size>

export const PLACES = ['etcd', 'disk', 'migration', 'heap'] as const
export type Place = (typeof PLACES)[number]

/** The state of a cluster at rest. `migration` holds the mean bytes that two nodes exchange to move a session. */
export interface Census extends Readonly<Record<Place, Classes>> {
  readonly week: number
  /** The member ids and incarnations that the cluster has had so far. */
  readonly memberIds: number
  readonly incarnations: number
  /** The current members. */
  readonly members: number
  /** The median virtual time that a migration takes. */
  readonly migrationMs: number
}

/** Adds one item of this size to a class. */
export function addTo(classes: Map<string, Size>, name: string, bytes: number): void {
  const size = classes.get(name)
  classes.set(name, { count: (size?.count ?? 0) + 1, bytes: (size?.bytes ?? 0) + bytes })
}
