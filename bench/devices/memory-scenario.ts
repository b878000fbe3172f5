import { setTimeout as sleep } from 'node:timers/promises'
import { anonymousKiB } from '../load/cpu-meter.ts'
import { ensure, memorySettleMs } from '../scale/clients.ts'
import { type Scenario, withFlags } from '../scenarios/scenario.ts'

/** Unlike `idle-memory`, forces no garbage collection, and includes the buffers that a client's traffic leaves allocated. */
export function memoryScenario(clients: number): Scenario {
  const baseline = Math.floor(clients / 5)
  return {
    id: 'devices-memory',
    title: 'Memory of devices',
    group: 'devices',
    description: `growth from ${baseline} to ${clients} MQTT 5 clients, each of which has subscribed and exchanged a message`,
    metrics: [{ key: 'kibPerClient', title: 'per client', unit: 'KiB', better: 'lower' }],
    against: 'brokers',
    needs: { version: 5 },
    openFiles: clients + 200,
    async measure({ load, target, timing, progress, signal }) {
      const settleMs = Math.min(10 * timing.measureMs, memorySettleMs)
      const kibWith = async (first: number, end: number) => {
        progress(`connecting ${end - first} clients`)
        await load.call('connect-active', target, first, end - first)
        await sleep(settleMs, undefined, { signal })
        const connected = await load.call('count-active')
        ensure(connected === end, `only ${connected} of ${end} clients stayed connected`)
        return anonymousKiB(target.pid)
      }
      const before = await kibWith(0, baseline)
      const after = await kibWith(baseline, clients)
      return { metrics: { kibPerClient: (after - before) / (clients - baseline) } }
    },
  }
}

function overWebSocket(isTls: boolean): Scenario {
  const transport = isTls ? 'WebSocket with TLS' : 'WebSocket'
  return withFlags({ devices: 10_000 }, ({ devices }) => {
    const scenario = memoryScenario(devices)
    return {
      ...scenario,
      id: `${scenario.id}-${isTls ? 'wss' : 'ws'}`,
      title: `${scenario.title}, ${transport}`,
      description: `${scenario.description}; over ${transport}`,
      group: 'devices-websocket',
      tuneFor: 'latency',
      needs: { ...scenario.needs, webSocket: true, ...(isTls && { tls: true }) },
    }
  })
}

export const webSocketMemoryScenarios: readonly Scenario[] = [overWebSocket(false), overWebSocket(true)]
