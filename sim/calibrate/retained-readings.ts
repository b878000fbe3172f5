import { randomFillSync } from 'node:crypto'
import { AcknowledgementCounter } from '../../bench/load/acknowledgement-counter.ts'
import { cpuSecondsOf } from '../../bench/load/cpu-meter.ts'
import { LoadConnection } from '../../bench/load/load-connection.ts'
import { disconnectPacket } from '../../bench/load/mqtt-packets.ts'
import { stampedPublish } from '../../bench/load/publish-batch.ts'
import type { StartedNode } from '../../bench/peers/grapevine.ts'
import { withDeviceCluster } from './device-cluster.ts'
import { repeated, sized, type Lab } from './lab.ts'
import type { Reading } from './reading.ts'
import { clientsOf } from './session-readings.ts'

/** Enough for a checkpoint and for several levels of LevelDB. */
const TOPICS = 250_000
const PAYLOAD_BYTES = 500
const WINDOW = 500
/** A prime, which scatters the updates over the keys. */
const STRIDE = 7919

/** Measures the CPU time that every member spends on an update of a retained message. */
export async function readRetained(lab: Lab): Promise<Reading[]> {
  const topics = sized(lab, TOPICS)
  const runs = await repeated(lab, round => {
    lab.progress(`retained updates, run ${round + 1} of ${lab.repetitions}`)
    return withDeviceCluster(lab, async ({ nodes }) => {
      // The second node gets each message at once, and the third in batches.
      const [origin, , member] = nodes as [StartedNode, StartedNode, StartedNode]
      await publish(origin, topics, number => number)
      const before = cpuSecondsOf(member.pid)
      await publish(origin, topics / 2, number => (number * STRIDE) % topics)
      return (1e6 * (cpuSecondsOf(member.pid) - before)) / (topics / 2)
    })
  })
  const how = `scattered updates of ${topics} topics, ${PAYLOAD_BYTES} B of which half compresses, at saturation`
  return [{ name: 'retained.cpuUsPerStored', runs, how }]
}

async function publish(
  node: StartedNode,
  count: number,
  deviceOf: (number: number) => number,
): Promise<void> {
  const connection = await LoadConnection.open(clientsOf(node, { cleanSession: true })('retained')(0))
  const acknowledged = new AcknowledgementCounter(connection)
  const options = { version: 4, qos: 1, retain: true, payloadBytes: PAYLOAD_BYTES } as const
  for (let first = 0; first < count; first += WINDOW) {
    const packets = Array.from({ length: WINDOW }, (_, index) => {
      const topic = `fleet/device-${deviceOf(first + index)}/status`
      const packet = stampedPublish({ ...options, topic }, index, 0, 0)
      return randomFillSync(packet, packet.length - PAYLOAD_BYTES / 2)
    })
    connection.write(Buffer.concat(packets))
    await acknowledged.next(WINDOW, () => undefined)
  }
  await connection.close(disconnectPacket)
}
