/**
 * A model of one etcd member on one core, with a TCP connection to each node. A transaction queues for the core and waits for its commit;
 * each response and watch notification costs the CPU time of a frame. Requests do not time out, and leases do not expire.
 */
import { KeyValueState } from '../../coordination/embedded/key-value-state.ts'
import { WatchHub } from '../../coordination/embedded/watch-hub.ts'
import { RouteRecords } from '../../coordination/members/route-records.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type {
  CoordinationEvent,
  CoordinationOutcome,
  CoordinationStore,
  CoordinationTransaction,
  CoordinationWatch,
  CoordinationWatcher,
} from '../../core/ports/coordination-store.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'
import { type CoreClock, CpuCore } from '../world/cpu-core.ts'
import { STORE } from '../world/network-conditions.ts'
import type { PlacedNetwork } from './placed-network.ts'
import { CLUSTER, type PointCosts } from './point.ts'
import { TcpStream } from './tcp-stream.ts'
import { frameCostMs } from './tcp-transport.ts'
import { waitingTime } from './waiting-time.ts'

/** Approximate size of a gRPC message without its keys and values. */
const HEADER_BYTES = 100

const keys = coordinationKeys(CLUSTER)

/** Each method sends `bytes` of keys and values, and then runs the task at the other end. */
interface Connection {
  request(bytes: number, task: () => void): void
  respond(bytes: number, task: () => void): void
}

type EventListener = CoordinationWatcher['onEvents']

export class EtcdServer {
  readonly traffic = { writes: 0, bytes: 0, watchBytes: 0 }
  readonly #state = new KeyValueState()
  readonly #hub = new WatchHub(this.#state)
  /** Listeners by prefix. They share one watch, because the hub checks all its watches on every write. */
  readonly #listeners = new Map<string, Set<EventListener>>()
  readonly #clock: VirtualClock
  readonly #core: CpuCore
  readonly #network: PlacedNetwork
  readonly #costs: PointCosts
  readonly #random: Random
  readonly #commitWaitMs: () => number

  constructor(clock: VirtualClock, network: PlacedNetwork, costs: PointCosts, random: Random) {
    this.#clock = clock
    this.#core = new CpuCore(clock)
    this.#network = network
    this.#costs = costs
    this.#random = random
    this.#commitWaitMs = waitingTime(costs.etcdWriteMsP50, costs.etcdWriteMsP99, costs.etcdPutMs, random)
  }

  get storedBytes(): number {
    return bytesOf(this.#state.range(keys.root))
  }

  /** Registers the incarnation as a member, and returns the production store of its interest records. */
  register({ nodeId, incarnation }: PeerAddress, process: CoreClock): RouteRecords {
    const leaseId = String(incarnation)
    const member = {
      type: 'put',
      key: keys.member(nodeId, incarnation),
      value: new Uint8Array(0),
      leaseId,
    } as const
    this.#state.grantLease(leaseId, Infinity, 0)
    this.#state.transact({ compare: [], success: [member], failure: [] })
    const connection = this.#connect(nodeId, process)
    return new RouteRecords({
      nodeId,
      keys,
      clock: process,
      random: this.#random,
      incarnation: () => incarnation,
      leaseId: () => leaseId,
      store: {
        range: prefix => this.#range(connection, prefix),
        transact: transaction => this.#transact(connection, transaction),
        watch: (prefix, watcher) => this.#watch(connection, prefix, watcher),
      },
    })
  }

  /** Revokes the incarnation's lease, which deletes its records. */
  deregister({ incarnation }: PeerAddress): void {
    this.#state.revokeLease(String(incarnation))
    this.#notify()
  }

  #connect(nodeId: string, process: CoreClock): Connection {
    const requests = new TcpStream(this.#clock, this.#network, nodeId, STORE)
    const send = (stream: TcpStream, core: CpuCore, bytes: number, deliver: () => void): void => {
      core.spend(frameCostMs(this.#costs, bytes))
      stream.write(HEADER_BYTES + bytes, core.outputDelayMs, deliver)
    }
    return {
      request: (bytes, task) => send(requests, process.core, bytes, () => this.#core.run(0, task)),
      respond: (bytes, task) =>
        send(requests.reverse, this.#core, bytes, () =>
          process.deliver(() => {
            // There is no calibrated cost of a gRPC message, so it is taken to be that of a gossip message's changes.
            process.core.spend(this.#costs.gossipChangeMs)
            task()
          }),
        ),
    }
  }

  #range(connection: Connection, prefix: string): ReturnType<CoordinationStore['range']> {
    return new Promise(resolve =>
      connection.request(prefix.length, () => {
        const found = { entries: this.#state.range(prefix), revision: this.#state.revision }
        connection.respond(bytesOf(found.entries), () => resolve(found))
      }),
    )
  }

  #transact(connection: Connection, transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    const bytes = bytesOf(transaction.success.filter(operation => operation.type === 'put'))
    return new Promise(resolve => {
      const commit = (): void => {
        const result = this.#state.transact(transaction)
        if ('refused' in result)
          return connection.respond(0, () =>
            resolve({ outcome: 'unavailable', reason: result.refused, isRefusal: true }),
          )
        if (result.succeeded) {
          this.traffic.writes++
          this.traffic.bytes += bytes
        }
        connection.respond(0, () => resolve({ outcome: 'done', result }))
        this.#notify()
      }
      connection.request(bytes, () =>
        this.#clock.schedule(this.#commitWaitMs(), () => this.#core.run(this.#costs.etcdPutMs, commit)),
      )
    })
  }

  #watch(connection: Connection, prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    let isClosed = false
    const send = (bytes: number, task: () => void): void => {
      this.traffic.watchBytes += bytes
      connection.respond(bytes, () => {
        if (!isClosed) task()
      })
    }
    const listener: EventListener = (events, revision) =>
      send(bytesOf(events.map(recordOf)), () => watcher.onEvents(events, revision))
    connection.request(prefix.length, () => {
      if (isClosed) return
      const { revision } = this.#state
      const entries = this.#state.range(prefix)
      send(bytesOf(entries), () => watcher.onReset(entries, revision))
      this.#listenersOf(prefix).add(listener)
    })
    return {
      close: () => {
        isClosed = true
        this.#listeners.get(prefix)?.delete(listener)
      },
    }
  }

  #listenersOf(prefix: string): Set<EventListener> {
    const known = this.#listeners.get(prefix)
    if (known !== undefined) return known
    const listeners = new Set<EventListener>()
    this.#listeners.set(prefix, listeners)
    const onEvents: EventListener = (events, revision) => {
      for (const listener of listeners) listener(events, revision)
    }
    this.#hub.add(prefix, { onEvents, onReset: () => {} }).start()
    return listeners
  }

  #notify(): void {
    this.#hub.notify(this.#state.revision)
    this.#state.compact(this.#state.revision)
  }
}

interface KeyValue {
  readonly key: string
  readonly value?: Uint8Array
}

function recordOf(event: CoordinationEvent): KeyValue {
  return event.type === 'put' ? event.entry : event
}

function bytesOf(records: readonly KeyValue[]): number {
  return records.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0)
}
