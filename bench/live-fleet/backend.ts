/** The services behind a fleet. One client watches every status, three share the reports, and one sends commands to random devices. */
import { setTimeout as sleep } from 'node:timers/promises'
import { FleetClient } from '../fleet/fleet-client.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import { stampBytes } from '../load/publish-batch.ts'
import { until } from '../mesh/linked-nodes.ts'

const REPORT_CONSUMERS = 3
const COMMAND_INTERVAL_MS = 20
/** Below the Receive Maximum of a broker. */
const COMMAND_BATCH_MAX = 50
const RECONNECT_INTERVAL_MS = 250

interface Subscription {
  readonly filter: string
  readonly onMessage: (topic: string, payload: string) => void
}

export class Backend {
  /** The brokers that a reconnecting client may choose. */
  brokers: readonly SocketOptions[]
  disconnects = 0
  /** Status topics whose last message was "online". */
  readonly online = new Set<string>()
  readonly receivedReports = new Set<string>()
  readonly acknowledgedCommands: number[] = []
  readonly #clients = new Map<string, FleetClient>()
  #isStopped = false

  constructor(brokers: readonly SocketOptions[]) {
    this.brokers = brokers
  }

  async connect(): Promise<void> {
    await this.#add('watcher', {
      filter: 'status/#',
      onMessage: (topic, status) =>
        status === 'online' ? this.online.add(topic) : this.online.delete(topic),
    })
    await this.#add('commander')
    for (let index = 0; index < REPORT_CONSUMERS; index++)
      await this.#add(`ingest-${index}`, {
        filter: '$share/ingest/data/#',
        onMessage: (_, report) => this.receivedReports.add(report.trimEnd()),
      })
  }

  /** Runs until `stop`. Commands that fall due while others await their acknowledgement are sent together. */
  async sendCommands(devices: number): Promise<void> {
    const startedAtMs = performance.now()
    let next = 0
    while (!this.#isStopped) {
      await sleep(COMMAND_INTERVAL_MS)
      const client = this.#clients.get('commander')
      if (client?.isOpen !== true) continue
      const due = Math.floor((performance.now() - startedAtMs) / COMMAND_INTERVAL_MS)
      const numbers = Array.from({ length: Math.min(due - next, COMMAND_BATCH_MAX) }, () => next++)
      if (await client.publishBatch(numbers.map(number => command(number, devices))))
        this.acknowledgedCommands.push(...numbers)
      else await client.disconnect()
    }
  }

  /** The connections end with their brokers. */
  stop(): void {
    this.#isStopped = true
  }

  async #add(clientId: string, subscription?: Subscription): Promise<void> {
    void this.#keepConnected(clientId, this.#clients.size, subscription)
    await until(`${clientId} to connect`, async () => this.#clients.has(clientId))
  }

  async #keepConnected(clientId: string, index: number, subscription?: Subscription): Promise<void> {
    while (!this.#isStopped) {
      const client = await connect(this.brokers[index % this.brokers.length]!, clientId, subscription)
      if (client === undefined) {
        await sleep(RECONNECT_INTERVAL_MS)
        continue
      }
      this.#clients.set(clientId, client)
      await client.closed
      this.disconnects++
    }
  }
}

async function connect(
  broker: SocketOptions,
  clientId: string,
  subscription: Subscription | undefined,
): Promise<FleetClient | undefined> {
  const client = await FleetClient.connect(broker.port, clientId, {
    ...broker,
    onMessage: subscription?.onMessage,
  })
  if (client === undefined || subscription === undefined || client.isSessionPresent) return client
  if (await client.subscribe([subscription.filter])) return client
  await client.disconnect()
  return undefined
}

function command(number: number, devices: number) {
  const payload = Buffer.alloc(stampBytes)
  payload.writeUInt32BE(number, 4)
  return { topic: `cmd/d${Math.floor(Math.random() * devices)}/run`, payload, retain: false }
}
