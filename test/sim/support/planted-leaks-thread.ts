/** Ages a cluster with four leaks. Those on the heap are in this file, because the census leaves out the simulator's own objects. */
import { type AgeOptions, runAge } from '../../../sim/age/age-run.ts'
import { serveSimulations } from '../../../sim/world/simulation-thread.ts'
import type { World } from '../../../sim/world/world.ts'

class Receipt {
  readonly amount = 1
}

class PlantedLeak {
  readonly #receipts: Receipt[] = []

  add(): void {
    this.#receipts.push(new Receipt())
  }
}

/** Makes the first node leak a little whenever any broker starts. */
function plantLeaks(world: World): void {
  const [inField, inTimer] = [new PlantedLeak(), [] as Receipt[]]
  const value = new Uint8Array(1)
  let starts = 0
  world.onProcess = broker => {
    const [first] = world.nodes
    starts++
    if (first?.broker === broker) {
      Object.assign(broker, { planted: inField })
      first.process?.clock.repeat(60_000, timerOf(inTimer))
    }
    inField.add()
    inTimer.push(new Receipt())
    world.nodes[0]?.replicaDisks.setAside.set(String(starts), new Map([[`planted/${starts}`, value]]))
    const put = { type: 'put', key: `/grapevine/sim/planted/${starts}`, value } as const
    void world.service.connect().transact({ compare: [], success: [put], failure: [] })
  }
}

function timerOf(captured: readonly Receipt[]): () => number {
  return () => captured.length
}

serveSimulations((options: AgeOptions, onProgress) => runAge(options, onProgress, plantLeaks))
