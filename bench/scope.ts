import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** The broker or a helper process did not behave as the scenario requires. `runScenario` records a failed run and continues. */
export class RunFailure extends Error {
  override readonly name = 'RunFailure'
}

export interface Placement {
  /** The CPU cores for the process under test and for its load; null disables pinning. */
  readonly cores: { readonly broker: number; readonly load: number } | null
  /** Aborting the signal kills the processes. */
  readonly signal: AbortSignal
}

export type CoreRole = 'broker' | 'load' | 'unpinned'

interface Resource {
  stop(): unknown
  exitOutput?(): string
}

/** Owns the processes and files of one measurement. */
export interface Scope extends Placement {
  /** A temporary directory. */
  readonly directory: string
  /** Returns the resource, and stops it when the scope ends. */
  readonly own: <T extends Resource>(resource: T) => T
}

/**
 * Runs `task` in a new scope, then stops all its resources at once and removes its directory. A `RunFailure` gains the output of the
 * scope's servers.
 */
export async function scoped<Parent extends Placement, T>(
  parent: Parent,
  task: (scope: Parent & Scope) => Promise<T>,
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-bench-'))
  const resources: Resource[] = []
  const own: Scope['own'] = resource => {
    resources.push(resource)
    return resource
  }
  try {
    return await task({ ...parent, directory, own })
  } catch (error) {
    const output = resources.flatMap(resource => resource.exitOutput?.() || [])
    if (!(error instanceof RunFailure) || output.length === 0) throw error
    throw new RunFailure(`${error.message}; server output: ${output.join(' | ')}`)
  } finally {
    await Promise.all(resources.map(resource => resource.stop()))
    await rm(directory, { recursive: true, force: true })
  }
}

/** Returns the options that start a process in the scope. */
export function placeOn({ cores, signal, directory }: Scope, role: CoreRole) {
  return { core: cores === null || role === 'unpinned' ? null : cores[role], signal, directory }
}
