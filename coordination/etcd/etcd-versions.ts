type Version = readonly [major: number, minor: number, patch: number]

const MINIMUM: Version = [3, 4, 0]
const SERIES_PER_MAJOR = 1000

const NO_DELETES = 'may refuse even deletes once it is full (NOSPACE), so ending sessions frees no space'

/**
 * etcd bugs that a node warns about; docs/operate/ETCD.md lists more. Each affects the releases before `fixedIn` in the same minor version.
 */
const FAULTS: readonly { readonly fixedIn: Version; readonly fault: string }[] = [
  { fixedIn: [3, 5, 3], fault: 'may leave its members with different data after a crash' },
  { fixedIn: [3, 4, 20], fault: NO_DELETES },
  { fixedIn: [3, 5, 7], fault: NO_DELETES },
]

/** True for etcd 3.4 and later. */
export function isSupportedVersion(version: string): boolean {
  return compare(parse(version), MINIMUM) >= 0
}

/** Returns one line for each bug in `FAULTS` that this version has, with the release to upgrade to. */
export function faultsOfVersion(version: string): string[] {
  const parsed = parse(version)
  return FAULTS.filter(({ fixedIn }) => parsed[1] === fixedIn[1] && compare(parsed, fixedIn) < 0).map(
    ({ fixedIn, fault }) => `it ${fault}; upgrade it to ${fixedIn.join('.')} or later`,
  )
}

/** True if `version` belongs to the minor version `major.minor` or to a later one. */
export function isAtLeast(version: string, major: number, minor: number): boolean {
  return compare(parse(version), [major, minor, 0]) >= 0
}

/**
 * Returns why etcd `own` cannot be a member beside the `running` versions, and what to install; undefined if it can. Members may differ by
 * one minor version. etcd itself refuses only a member that is too old, and one that is too new crashes the others.
 *
 * `clusterVersion` stands for the members that are down, none of which can be older.
 */
export function versionConflict(
  own: string,
  running: readonly string[],
  clusterVersion: string | undefined,
): string | undefined {
  const cluster = clusterVersion === undefined ? [] : [seriesOf(clusterVersion)]
  const members = running.map(seriesOf)
  const oldest = Math.max(seriesOf(MINIMUM.join('.')), ...cluster, ...members.map(series => series - 1))
  const newest = Math.min(...cluster, ...members) + 1
  if (seriesOf(own) >= oldest && seriesOf(own) <= newest) return undefined
  const facts = [
    ...cluster.map(series => `has version ${seriesName(series)}`),
    ...(running.length === 0 ? [] : [`runs on etcd ${[...new Set(running)].sort().join(' and ')}`]),
  ]
  const choice = oldest < newest ? `${seriesName(oldest)} or ${seriesName(newest)}` : seriesName(newest)
  const where = oldest > newest ? 'every voter' : 'this voter'
  return `etcd ${own} cannot run in this cluster, which ${facts.join(' and ')}; install etcd ${choice} on ${where}`
}

/** Numbers the minor versions consecutively: 3.6.17 is in series 3006. */
function seriesOf(version: string): number {
  const [major, minor] = parse(version)
  return major * SERIES_PER_MAJOR + minor
}

function seriesName(series: number): string {
  return `${Math.floor(series / SERIES_PER_MAJOR)}.${series % SERIES_PER_MAJOR}`
}

function parse(version: string): Version {
  const [major = NaN, minor = NaN, patch = NaN] = version.split('.').map(part => parseInt(part, 10))
  return [major, minor, patch]
}

/** Negative if `a` is older than `b`, positive if newer. NaN if no component of `a` is a number. */
function compare(a: Version, b: Version): number {
  return a[0] - b[0] || a[1] - b[1] || a[2] - b[2]
}
