import { setTimeout as sleep } from 'node:timers/promises'
import { anonymousKiB } from '../load/cpu-meter.ts'
import { memorySettleMs } from '../scale/clients.ts'
import type { Scenario } from '../scenarios/scenario.ts'

/** Unlike `idle-memory`, forces no garbage collection, and includes the buffers that a client's traffic leaves allocated. */
export function memoryScenario(clients: number): Scenario {
  const baseline = clients / 5
  return {
    id: 'devices-memory',
    title: 'Memory of devices',
    group: 'devices',
    description: `growth from ${baseline} to ${clients} MQTT 5 clients, each of which has subscribed and exchanged a message`,
    metrics: [{ key: 'kibPerClient', title: 'per client', unit: 'KiB', better: 'lower' }],
    against: 'brokers',
    needs: { version: 5 },
    openFiles: clients + 200,
    async measure({ load, target, progress, signal }) {
      const kibWith = async (first: number, end: number) => {
        progress(`connecting ${end - first} clients`)
        await load.call('connect-active', target, first, end - first)
        await sleep(memorySettleMs, undefined, { signal })
        return anonymousKiB(target.pid)
      }
      const before = await kibWith(0, baseline)
      const after = await kibWith(baseline, clients)
      return { metrics: { kibPerClient: (after - before) / (clients - baseline) } }
    },
  }
}
