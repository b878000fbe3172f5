/**
 * `grapevine bench fleet`: fills one real node of a cluster with offline sessions, then switches the subscription mode or causes outages
 * of that node: a clean restart, a SIGKILL and restart, or a SIGKILL with deletion of its data.
 * Before each outage a message is queued for every 25th session. During the outage, those clients reconnect to the other nodes.
 * Two more clients on the other nodes, the bystanders, exchange QoS 1 messages throughout.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { etcd } from '../peers/etcd.ts'
import { FleetClient } from './fleet-client.ts'
import { RETURNING_EVERY, type FleetEvent, type Outage } from './fleet-events.ts'
import { FleetNode } from './fleet-node.ts'

export interface FleetResult {
  readonly event: 'fill' | FleetEvent
  /** The duration of the fill or the mode switch, or the time from stopping the node until it is ready again. Absent for `death`. */
  readonly seconds?: number
  /** Time from stopping the node until the first reconnecting client had its message. */
  readonly firstClientSeconds?: number | undefined
  readonly lastClientSeconds?: number | undefined
  /** Returning clients that were never served, or found their session or message missing. */
  readonly lost: number
  /** True if the node restarted without its sessions, because they had failed over. */
  readonly failedOver?: boolean
  readonly bystanderGapSeconds: number
  /** Resident memory in MiB: first of the filled node, then of its peers. */
  readonly rssMib: readonly number[]
}

export interface FleetOptions {
  readonly sessions: number
  /** At least 3. */
  readonly nodes: number
  readonly events: readonly FleetEvent[]
  readonly signal: AbortSignal
  /** Reports the completed fraction of an event, from 0 to 1. */
  onProgress(event: FleetResult['event'], share: number): void
  onResult(result: FleetResult): void
}

const SUBSCRIPTIONS = 10
const WILDCARD_SUBSCRIPTIONS = 4
const CONCURRENT_CLIENTS = 200
const RETRY_MS = 500
/** How long a client keeps retrying. After that, a returning client counts as lost; during the fill, the run fails. */
const CLIENT_PATIENCE_MS = 300_000
/** Wait before each outage, so that acknowledgements and replication can finish. */
const SETTLE_MS = 3000

/**
 * Rejects if `signal` aborts or a step fails, such as starting a process or creating a session. Lost sessions and messages are reported to
 * `onResult` instead. Always stops the nodes and etcd, and deletes their files.
 */
export async function runFleet(options: FleetOptions): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'grapevine-fleet-'))
  const finished = new AbortController()
  const signal = AbortSignal.any([options.signal, finished.signal])
  const nodes: FleetNode[] = []
  let server: Awaited<ReturnType<typeof etcd.start>> | undefined
  try {
    server = await etcd.start({ core: null, directory, signal: options.signal, tuneFor: 'throughput' })
    for (let i = 0; i < options.nodes; i++) {
      const node = await FleetNode.create(`node-${i}`, directory, server.port, {
        settings: { 'sessions.onStop': 'keep' },
      })
      nodes.push(node)
      await node.start()
    }
    await new Fleet(nodes as FleetNodes, { ...options, signal }).run()
  } finally {
    finished.abort()
    await Promise.all(nodes.map(node => node.stop('SIGKILL')))
    await server?.stop()
    rmSync(directory, { recursive: true, force: true })
  }
}

/** The filled node, then its peers. */
type FleetNodes = [FleetNode, FleetNode, FleetNode, ...FleetNode[]]

class Fleet {
  readonly #nodes: FleetNodes
  readonly #options: FleetOptions
  #lastDeliveryMs = performance.now()
  #longestGapMs = 0

  constructor(nodes: FleetNodes, options: FleetOptions) {
    this.#nodes = nodes
    this.#options = options
  }

  async run(): Promise<void> {
    void this.#runBystanders()
    await this.#fill()
    for (const [round, event] of this.#options.events.entries())
      await (event === 'to-etcd' || event === 'to-gossip'
        ? this.#switchMode(event)
        : this.#outage(event, round))
  }

  async #fill(): Promise<void> {
    const startMs = performance.now()
    const devices = Array.from({ length: this.#options.sessions }, (_, device) => device)
    await this.#forEach('fill', devices, async device => {
      const filters = Array.from({ length: SUBSCRIPTIONS }, (_, i) =>
        i < WILDCARD_SUBSCRIPTIONS ? `${commandTopic(device, i)}/#` : commandTopic(device, i),
      )
      const isDone = await this.#withClient(this.#nodes[0], device, client => client.subscribe(filters))
      if (!isDone) throw new Error(`the session of device ${device} could not be created`)
    })
    this.#report({ event: 'fill', seconds: secondsSince(startMs), lost: 0 })
  }

  async #switchMode(event: 'to-etcd' | 'to-gossip'): Promise<void> {
    const { signal } = this.#options
    await sleep(SETTLE_MS)
    this.#longestGapMs = 0
    const startMs = performance.now()
    const mode = event === 'to-etcd' ? 'etcd' : 'gossip'
    await this.#nodes[1].switchMode(mode, signal, share => this.#options.onProgress(event, share))
    this.#report({ event, seconds: secondsSince(startMs), lost: 0 })
  }

  async #outage(event: Outage, round: number): Promise<void> {
    const { sessions } = this.#options
    const devices = Array.from({ length: sessions }, (_, i) => i).filter(i => i % RETURNING_EVERY === round)
    await this.#queueMessages(devices, event)
    await sleep(SETTLE_MS)
    this.#longestGapMs = 0
    const startMs = performance.now()
    const served: number[] = []
    const returning = (): Promise<void> =>
      this.#forEach(event, devices, async device => {
        const peer = this.#nodes[1 + (device % (this.#nodes.length - 1))] as FleetNode
        await this.#withClient(peer, device, async client => {
          const payload = client.isSessionPresent ? await client.receive() : undefined
          if (payload === event) served.push(secondsSince(startMs))
          return payload !== undefined || client.isOpen
        })
      })
    const [restart] = await Promise.all([this.#cause(event, startMs), returning()])
    const clients = { firstClientSeconds: served[0], lastClientSeconds: served.at(-1) }
    this.#report({ event, ...restart, ...clients, lost: devices.length - served.length })
  }

  async #cause(event: Outage, startMs: number): Promise<Pick<FleetResult, 'seconds' | 'failedOver'>> {
    const [node] = this.#nodes
    await node.stop(event === 'restart' ? 'SIGTERM' : 'SIGKILL')
    if (event === 'death') {
      node.deleteData()
      return {}
    }
    // After an abort, `runFleet` may already have stopped the nodes, so a node started now would be left running.
    this.#options.signal.throwIfAborted()
    await node.start()
    // A restart keeps nearly all sessions and a failover leaves none, so a threshold of half separates the two cases.
    return {
      seconds: secondsSince(startMs),
      failedOver: (await node.sessionCount()) < this.#options.sessions / 2,
    }
  }

  /** Queues a message for each device, then waits for the filled node's replica so that failover is possible. */
  async #queueMessages(devices: readonly number[], payload: string): Promise<void> {
    const pending = devices.values()
    const publish = async (backend: number): Promise<void> => {
      const client = await FleetClient.connect(this.#nodes[1].mqttPort, `backend-${backend}`)
      for (const device of pending)
        if ((await client?.publish(`${commandTopic(device, 0)}/set`, payload)) !== true)
          throw new Error('a message for an offline session was not acknowledged')
      await client?.disconnect()
    }
    await Promise.all(Array.from({ length: 20 }, (_, backend) => publish(backend)))
    await this.#nodes[0].awaitReplica(this.#options.signal)
  }

  /** Connects as the device and calls `use`, retrying until `use` returns true. Resolves with false after `CLIENT_PATIENCE_MS`. */
  async #withClient(
    node: FleetNode,
    device: number,
    use: (client: FleetClient) => Promise<boolean>,
  ): Promise<boolean> {
    for (
      const endMs = performance.now() + CLIENT_PATIENCE_MS;
      performance.now() < endMs;
      await sleep(RETRY_MS)
    ) {
      this.#options.signal.throwIfAborted()
      const client = await FleetClient.connect(node.mqttPort, `device-${device}`)
      const isDone = client !== undefined && (await use(client))
      await client?.disconnect()
      if (isDone) return true
    }
    return false
  }

  async #forEach(
    event: FleetResult['event'],
    devices: readonly number[],
    work: (device: number) => Promise<void>,
  ): Promise<void> {
    const pending = devices.values()
    let doneCount = 0
    const worker = async (): Promise<void> => {
      for (const device of pending) {
        await work(device)
        if (++doneCount % 50 === 0) this.#options.onProgress(event, doneCount / devices.length)
      }
    }
    await Promise.all(Array.from({ length: CONCURRENT_CLIENTS }, worker))
  }

  async #runBystanders(): Promise<void> {
    const { signal } = this.#options
    for (; !signal.aborted; await sleep(RETRY_MS)) {
      const publisher = await FleetClient.connect(this.#nodes[1].mqttPort, 'bystander-1')
      const subscriber = await FleetClient.connect(this.#nodes[2].mqttPort, 'bystander-2')
      if (publisher === undefined || (await subscriber?.subscribe(['bystanders'])) !== true) continue
      while (
        !signal.aborted &&
        (await publisher.publish('bystanders', 'x')) &&
        (await subscriber?.receive())
      ) {
        this.#longestGapMs = this.#gapMs()
        this.#lastDeliveryMs = performance.now()
        await sleep(20)
      }
    }
  }

  #gapMs(): number {
    return Math.max(this.#longestGapMs, performance.now() - this.#lastDeliveryMs)
  }

  #report(result: Omit<FleetResult, 'bystanderGapSeconds' | 'rssMib'>): void {
    const bystanderGapSeconds = Math.round(this.#gapMs() / 100) / 10
    this.#options.onResult({ ...result, bystanderGapSeconds, rssMib: this.#nodes.map(node => node.rssMib) })
  }
}

function commandTopic(device: number, index: number): string {
  return `fleet/${device}/command/${index}`
}

function secondsSince(startMs: number): number {
  return Math.round((performance.now() - startMs) / 100) / 10
}
