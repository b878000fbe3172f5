/** Measures migrations between the two permanent machines of an otherwise idle cluster. */
import type { BrokerNode } from '../../src/node/broker-node.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { AgingCluster } from './aging-cluster.ts'
import type { Census, Size } from './census.ts'

/** Sizes in a migration's frames; see coordination/WIRE.md. A gap also has a node id. */
const WATERMARK_BYTES = 16
const GAP_BYTES = 26
/** Time for the migrations to the first machine to end on their old owners too. */
const SETTLE_MS = 1000

export class MigrationProbe {
  readonly #cluster: AgingCluster
  #watermarkBytes = 0

  /** Call before any broker has started. */
  constructor(cluster: AgingCluster) {
    this.#cluster = cluster
    const { onProcess } = cluster.world
    cluster.world.onProcess = broker => {
      onProcess(broker)
      this.#countWatermarks(broker)
    }
  }

  /** Collects the offline clients' sessions on the first machine, and then moves them to the second, one after another. */
  async measure(clients: readonly SimClient[]): Promise<Pick<Census, 'migration' | 'migrationMs'>> {
    const { clock, mesh } = this.#cluster.world
    for (const client of clients) await this.#migrate(client, 0)
    await clock.advance(SETTLE_MS)
    const bytesBefore = mesh.sessionBytes
    this.#watermarkBytes = 0
    const durationsMs: number[] = []
    for (const client of clients) durationsMs.push(await this.#migrate(client, 1))
    const mean = (bytes: number): Size => ({ count: 1, bytes: Math.round(bytes / clients.length) })
    return {
      migration: new Map([
        ['watermarks', mean(this.#watermarkBytes)],
        ['session and protocol', mean(mesh.sessionBytes - bytesBefore - this.#watermarkBytes)],
      ]),
      migrationMs: Math.round(durationsMs.sort((a, b) => a - b)[clients.length >> 1] as number),
    }
  }

  /** Returns the time from the CONNECT until the new owner has the whole tail. */
  async #migrate(client: SimClient, machine: number): Promise<number> {
    const { clock } = this.#cluster.world
    const { clientId } = client.profile
    const node = this.#cluster.workersFor(clientId)[machine] as SimNode
    const startMs = clock.now()
    client.connect(node.nodeId)
    const isComplete = (): boolean =>
      client.isConnected && node.broker?.mqtt.sessions.held.loaded.get(clientId)?.tails.length === 0
    await this.#cluster.until(`${clientId} has migrated`, isComplete, 1)
    client.disconnect()
    return clock.now() - startMs
  }

  /** Adds up the watermarks and their gaps in the snapshots and tails that the broker receives. */
  #countWatermarks({ mqtt }: BrokerNode): void {
    const { arrivals, tails } = mqtt.sessions
    const [begin, take] = [arrivals.begin.bind(arrivals), tails.take.bind(tails)]
    arrivals.begin = (record, from) => {
      const { watermarks = [], gaps = [] } = record
      this.#watermarkBytes += WATERMARK_BYTES * watermarks.length
      for (const gap of gaps) this.#watermarkBytes += GAP_BYTES + gap.from.length
      begin(record, from)
    }
    tails.take = (clientId, from, frame) => {
      this.#watermarkBytes += WATERMARK_BYTES * frame.watermarks.length
      return take(clientId, from, frame)
    }
  }
}
