import type { Logger } from '../core/ports/logger.ts'
import type { NodeConfig } from '../src/config/schema.ts'
import { withProgress } from './waiting.ts'

/** Runs this voter's etcd member until `run` has settled. `run` begins at once, so a broker can join through the other voters. */
export async function withEtcdMember<T>(
  config: NodeConfig,
  logger: Logger,
  run: () => Promise<T>,
): Promise<T> {
  const { EtcdSupervisor } = await import('../src/managed-etcd/etcd-supervisor.ts')
  const supervisor = await EtcdSupervisor.start(config, logger)
  try {
    return await run()
  } finally {
    await withProgress(() => `the etcd member of ${config.node.id} to stop`, supervisor.stop())
  }
}
