import { waitForEarlierProcess } from '../../../coordination/members/earlier-process.ts'
import { errorMessage } from '../../../core/errors.ts'
import { CrashDisk } from '../../world/crash-disk.ts'
import { LEASE_TTL_MS } from '../../world/node-options.ts'
import { ProcessClock } from '../../world/process-clock.ts'
import { SimStartup } from '../../world/sim-startup.ts'
import type { MachineFault } from './machine-fault.ts'

const SAMPLE_MS = 100

/**
 * The clone runs the production startup, which may revoke leases and request a failover, up to the point where it would fence the original.
 * Getting that far is a violation if the original has been an active member throughout.
 */
export const clone: MachineFault = {
  name: 'clone',
  effect: 'a copy of the running machine boots at another address',
  weight: 10,
  durationMs: { from: 10_000, to: 40_000 },
  needsReplica: true,
  begin: ({ world, node, random }) => {
    const { nodeId, broker, diskId: dataDirId } = node
    if (broker === undefined || !node.isReady) return undefined
    const site = `clone of ${nodeId}`
    const { entries, lastName } = node.snapshot()
    const disk = new CrashDisk(random, world.nextOpening)
    disk.rollBack(entries)
    const clock = new ProcessClock(world.clock, 0, error =>
      world.reportUncaught(`${site} threw: ${errorMessage(error)}`),
    )
    const startup = new SimStartup(world, clock, { site, nodeId, dataDirId, lockId: site })

    const replacements = world.storeReplacedMs.length
    let wasActive = true
    const sample = (): boolean =>
      (wasActive &&=
        node.broker === broker &&
        !node.isStopped &&
        broker.coordinator.mayAcknowledge() &&
        // A replaced store does not know the original until it has registered again.
        world.storeReplacedMs.length === replacements)
    clock.repeat(SAMPLE_MS, sample)
    const boot = async (): Promise<void> => {
      const { name } = await startup.run(disk, { lastName, machineRun: site })
      await waitForEarlierProcess({ ...startup.context, nodeId: name }, LEASE_TTL_MS)
      if (sample()) world.reportUncaught(`${site} was allowed to evict the running node`)
    }
    boot().catch((error: unknown) => world.trace.note(site, `failed to start: ${errorMessage(error)}`))
    return () => startup.kill()
  },
}
