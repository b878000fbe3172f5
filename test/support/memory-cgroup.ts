import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { eventually } from './polling.ts'

let createdCount = 0

/** A new control group with a memory limit, below this process's own. */
export class MemoryCgroup {
  readonly #directory: string

  private constructor(directory: string) {
    this.#directory = directory
  }

  /** Returns undefined if this user cannot create one. */
  static create(limitMib: number): MemoryCgroup | undefined {
    const memberships = readFileSync('/proc/self/cgroup', 'utf8')
    const version1 = /^\d+:memory:(.*)$/m.exec(memberships)?.[1]
    const parent = version1 === undefined ? (/^0::(.*)$/m.exec(memberships)?.[1] ?? '') : `memory${version1}`
    const directory = join('/sys/fs/cgroup', parent, `grapevine-test-${process.pid}-${++createdCount}`)
    try {
      mkdirSync(directory)
    } catch {
      return undefined
    }
    const limitFile = join(directory, version1 === undefined ? 'memory.max' : 'memory.limit_in_bytes')
    if (!existsSync(limitFile)) {
      rmdirSync(directory)
      return undefined
    }
    writeFileSync(limitFile, String(limitMib * 2 ** 20))
    return new MemoryCgroup(directory)
  }

  /** A command prefix that runs a program in the group. */
  get wrapper(): string[] {
    return ['sh', '-c', 'echo $$ > "$0" && exec "$@"', join(this.#directory, 'cgroup.procs')]
  }

  /** Waits until the group's processes have ended. */
  remove(): Promise<void> {
    return eventually(() => rmdirSync(this.#directory))
  }
}
