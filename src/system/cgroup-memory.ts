/** Measures the memory of the Linux control group that limits this process. Workers, promoted replicas and a managed etcd share it. */
import { readFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { dirname, join } from 'node:path'
import type { MemoryUsage } from '../../core/ports/memory.ts'

interface Version {
  /** Finds this process's group in /proc/self/cgroup. */
  readonly membership: RegExp
  readonly mount: string
  readonly limitFiles: readonly string[]
  /** The fields of memory.stat that the kernel cannot reclaim without swap. Page cache is not among them. */
  readonly fields: ReadonlySet<string>
}

/** A machine that mounts both versions has its memory controller in version 1. */
const VERSIONS: readonly Version[] = [
  {
    membership: /^\d+:(?:\w+,)*memory(?:,\w+)*:(.*)$/m,
    mount: 'sys/fs/cgroup/memory',
    limitFiles: ['memory.limit_in_bytes'],
    fields: new Set(['total_rss', 'total_shmem']),
  },
  {
    membership: /^0::(.*)$/m,
    mount: 'sys/fs/cgroup',
    limitFiles: ['memory.max', 'memory.high'],
    fields: new Set(['anon', 'shmem', 'sock', 'kernel_stack', 'pagetables', 'slab_unreclaimable']),
  },
]

/**
 * Returns the usage of the group with the lowest limit, among this process's own and its ancestors. If none has a limit, returns the own
 * group's usage of the machine's memory. Undefined without a memory controller. Limits are read each time, because they can be changed.
 */
export function cgroupMemory(root = '/', machineBytes = totalmem()): MemoryUsage | undefined {
  const memberships = read(join(root, 'proc/self/cgroup')) ?? ''
  const version = VERSIONS.find(({ membership }) => membership.test(memberships))
  if (version === undefined) return undefined
  let limitBytes = machineBytes
  let stat: string | undefined
  // A container can have its own group at the mount point, and no directory for the path that the host uses.
  for (const group of withAncestors(version.membership.exec(memberships)?.[1] ?? '/')) {
    const directory = join(root, version.mount, group)
    const ownLimitBytes = Math.min(...version.limitFiles.map(file => limitIn(join(directory, file))))
    if (stat === undefined || ownLimitBytes < limitBytes) stat = read(join(directory, 'memory.stat')) ?? stat
    limitBytes = Math.min(limitBytes, ownLimitBytes)
  }
  return stat === undefined ? undefined : { usedBytes: sumOf(stat, version.fields), limitBytes }
}

function withAncestors(group: string): string[] {
  const parent = dirname(group)
  return parent === group ? [group] : [group, ...withAncestors(parent)]
}

/** Returns Infinity if the file is missing or says `max`. */
function limitIn(path: string): number {
  return Number(read(path)) || Infinity
}

function sumOf(stat: string, fields: ReadonlySet<string>): number {
  let sum = 0
  for (const line of stat.split('\n')) {
    const [name = '', value] = line.split(' ')
    if (fields.has(name)) sum += Number(value)
  }
  return sum
}

function read(path: string): string | undefined {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    return undefined
  }
}
