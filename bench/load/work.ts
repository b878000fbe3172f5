import { connectMany } from './connect-many.ts'
import { cpuSecondsOf } from './cpu-meter.ts'
import { SharedLedger } from './delivery-ledger.ts'
import type { LoadTarget, LoadTiming } from './flow-spec.ts'
import { LatencyRecorder } from './latency-recorder.ts'
import type { BrokerFault } from './load-connection.ts'
import { PublishBatch } from './publish-batch.ts'
import { Publisher } from './publisher.ts'
import { Subscriber } from './subscriber.ts'

/** A load that fills a durable queue at QoS 1 without consumers, and then drains it. */
export interface WorkSpec {
  /** The queue that the consumers drain; unused without consumers. It must exist and have a filter that matches `bench/work`. */
  queue: string
  publishers: number
  /** Number of consumers. With 0, the queue is not drained, and only the append figures are meaningful. */
  consumers: number
  payloadBytes: number
  /** Maximum unacknowledged messages per publisher. */
  window: number
}

export interface WorkResult {
  appendedPerSecond: number
  deliveredPerSecond: number
  appended: number
  lost: number
  duplicated: number
  /** The broker's CPU µs per message while the queue fills, over all its threads. */
  cpuUsPerAppended: number
  /** The broker's CPU µs per message while the queue drains, over all its threads. */
  cpuUsPerDone: number
}

/** Time without a message after which the missing ones count as lost. */
const lossTimeoutMs = 5000
const topic = 'bench/work'

/** Fills the queue for `measureMs`, then drains it. Throws `BrokerFault` if the broker refuses or disconnects. */
export async function runWork(spec: WorkSpec, target: LoadTarget, timing: LoadTiming): Promise<WorkResult> {
  const { publishers, consumers, payloadBytes, window } = spec
  const ledger = new SharedLedger(publishers)
  let fault: BrokerFault | undefined
  const onFault = (found: BrokerFault): void => {
    fault ??= found
  }
  const common = { ...target, payloadBytes, onFault, cleanSession: true }
  const until = async (isOver: () => boolean): Promise<void> => {
    while (!isOver()) {
      if (fault !== undefined) throw fault
      await new Promise(resolve => setTimeout(resolve, 1))
    }
  }

  const publishing = await connectMany(publishers, index => ({ ...common, clientId: `bench-pub-${index}` }))
  const wake = (): void => undefined
  const all = publishing.map((connection, index) => {
    const capacity = Math.max(1, window >> 2)
    const batch = new PublishBatch({
      version: target.version,
      topic,
      qos: 1,
      payloadBytes,
      publisher: index,
      capacity,
    })
    return new Publisher({ index, qos: 1, connection, batch, window, wake, ledger, copies: 0 })
  })
  const start = performance.now()
  const cpuAtStart = cpuSecondsOf(target.pid)
  await until(() => {
    const now = performance.now()
    for (const publisher of all) publisher.pumpClosedLoop(now)
    return now - start >= timing.measureMs
  })
  await until(() => all.every(publisher => publisher.idle))
  const appended = all.reduce((sum, { sent }) => sum + sent, 0)
  const appendedPerSecond = (1000 * appended) / (performance.now() - start)

  const begin = performance.now()
  const cpuAtBegin = cpuSecondsOf(target.pid)
  let lastAt = begin
  const working = await connectMany(
    consumers,
    index => ({ ...common, clientId: `bench-sub-${index}` }),
    async (connection, index) => {
      new Subscriber({
        index,
        connection,
        ledger,
        latency: new LatencyRecorder(),
        wake: () => {
          lastAt = performance.now()
        },
      })
      await connection.subscribe(`$queue/${spec.queue}`, 1)
    },
  )
  await until(
    () => consumers === 0 || ledger.delivered >= appended || performance.now() - lastAt > lossTimeoutMs,
  )
  const deliveredPerSecond = (1000 * ledger.delivered) / (lastAt - begin)
  const cpuUsPerAppended = (1e6 * (cpuAtBegin - cpuAtStart)) / appended
  const cpuUsPerDone = (1e6 * (cpuSecondsOf(target.pid) - cpuAtBegin)) / appended
  const { lost, duplicated } = ledger.totals(appended)
  await Promise.all([...publishing, ...working].map(async connection => connection.close()))
  const costs = { cpuUsPerAppended, cpuUsPerDone }
  return { appendedPerSecond, deliveredPerSecond, appended, lost, duplicated, ...costs }
}
