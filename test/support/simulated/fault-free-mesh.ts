import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { MeshNetwork, type MeshTransport } from '../../../sim/world/mesh-network.ts'
import { NetworkConditions } from '../../../sim/world/network-conditions.ts'
import { ProcessClock } from '../../../sim/world/process-clock.ts'

export type { MeshTransport }

const LATENCY = { baseMs: 1, jitterMs: 0, tailShare: 0, tailMs: 0, bytesPerMs: Infinity }

/** The simulator's mesh for component tests. Frame delivery, link setup (once both ends request it) and link closure each take 1 ms. */
export class FaultFreeMesh extends MeshNetwork {
  readonly #clock: ProcessClock

  constructor(clock: Clock) {
    const random = new SeededRandom(1)
    const conditions = new NetworkConditions(LATENCY, random, () => clock.now())
    super({ clock, conditions, random, fixedDelayMs: LATENCY.baseMs })
    this.#clock = new ProcessClock(clock, 0, error => {
      throw error
    })
  }

  override transport(nodeId: NodeId): MeshTransport {
    return super.transport(nodeId, this.#clock)
  }
}
