type Version = readonly [major: number, minor: number, patch: number]

const MINIMUM: Version = [3, 4, 0]

const NO_DELETES = 'may refuse even deletes once it is full (NOSPACE), so ending sessions frees no space'

/** etcd bugs that a node warns about; docs/operate/ETCD.md lists more. Each affects the releases before `fixedIn` in the same minor version. */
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

function parse(version: string): Version {
  const [major = NaN, minor = NaN, patch = NaN] = version.split('.').map(part => parseInt(part, 10))
  return [major, minor, patch]
}

/** Negative if `a` is older than `b`, positive if newer. NaN if no component of `a` is a number. */
function compare(a: Version, b: Version): number {
  return a[0] - b[0] || a[1] - b[1] || a[2] - b[2]
}
