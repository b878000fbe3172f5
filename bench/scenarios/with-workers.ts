import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startNode } from '../peers/grapevine.ts'
import type { RunContext } from './scenario.ts'

type RunningNode = Awaited<ReturnType<typeof startNode>>

/** Runs `use` with a fresh node that has `workers` workers, all on the broker core. */
export async function withWorkers<Result>(
  { cores, signal }: Pick<RunContext, 'cores' | 'signal'>,
  workers: number,
  use: (node: RunningNode) => Promise<Result>,
): Promise<Result> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-bench-workers-'))
  try {
    const node = await startNode({
      ...{ id: 'bench', directory, core: cores?.broker ?? null, signal },
      configuration: {
        node: { id: 'bench', cluster: 'bench', dataDir: join(directory, 'data'), workers },
        coordination: { store: 'embedded' },
        sessions: { inflightMax: 1000 },
      },
    })
    try {
      return await use(node)
    } finally {
      await node.stop()
    }
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}
