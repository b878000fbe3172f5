import type { ClientHttp2Session } from 'node:http2'
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker } from 'node:worker_threads'
import { errorMessage } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { LeaseCover, LeaseRenewal, LeaseStandby } from '../../core/ports/lease-standby.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { etcdCall, etcdConnect, type EtcdTarget } from './etcd-request.ts'
import { ProtobufReader } from './protobuf-reader.ts'
import { encodeLeaseRequest } from './txn-request.ts'

/** Asks the thread to renew a lease if the main thread stalls. `atMs` is when this message was posted: `process.hrtime` in ms. */
interface Order extends LeaseCover {
  readonly atMs: number
  readonly target: EtcdTarget
  readonly request: Uint8Array
}

interface Report extends LeaseRenewal {
  readonly response: Uint8Array
}

interface LeaseThreadContext {
  readonly clock: Pick<Clock, 'now'>
  readonly logger: Logger
  /** The endpoint in use; undefined while it is not known to belong to the node's etcd cluster. */
  target(): EtcdTarget | undefined
}

/** Protobuf field number of the TTL in a LeaseKeepAliveResponse. The field is absent if the lease has expired. */
const TTL_FIELD = 3

/**
 * Renews the lease from a worker thread while the event loop is stalled. CPU time is scarce then, so the thread starts before the lease is
 * granted, and consecutive renewals share a connection.
 */
export class LeaseThread implements LeaseStandby {
  readonly #context: LeaseThreadContext
  #thread: { readonly worker: Worker; readonly port: MessagePort } | undefined
  #target: EtcdTarget | undefined
  #listener: (renewal: LeaseRenewal) => void = () => undefined
  #isClosed = false

  constructor(context: LeaseThreadContext) {
    this.#context = context
  }

  cover(cover: LeaseCover | undefined): void {
    const target = (this.#target = this.#context.target() ?? this.#target)
    if (cover === undefined || target === undefined) return this.#thread?.port.postMessage(undefined)
    // Copy the bytes, because a view would be sent to the thread with its whole buffer.
    const request = Uint8Array.from(encodeLeaseRequest(cover.leaseId))
    this.#thread?.port.postMessage({ ...cover, atMs: sharedNow(), target, request } satisfies Order)
  }

  onRenewed(listener: (renewal: LeaseRenewal) => void): void {
    this.#listener = listener
    if (this.#thread === undefined && !this.#isClosed) this.#start()
  }

  poll(): void {
    for (let next; (next = this.#thread && receiveMessageOnPort(this.#thread.port));)
      this.#take(next.message as Report)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#thread?.worker.terminate()
  }

  #start(): void {
    const { port1: port, port2: workerData } = new MessageChannel()
    try {
      // The thread runs from source text, because loading a TypeScript module would double the thread's memory.
      const functions = [etcdConnect, etcdCall, sharedNow].map(String).join(', ')
      const source = `(${String(renewWhenDue)})(require('node:worker_threads').workerData, ${functions})`
      const worker = new Worker(source, {
        eval: true,
        execArgv: [],
        env: {},
        workerData,
        transferList: [workerData],
        resourceLimits: { maxYoungGenerationSizeMb: 1 },
      })
      worker.on('error', error => this.#fail(error)).unref()
      port.on('message', (report: Report) => this.#take(report)).unref()
      this.#thread = { worker, port }
    } catch (error) {
      this.#fail(error)
    }
  }

  #fail(error: unknown): void {
    this.#isClosed = true
    this.#thread = undefined
    this.#context.logger.warn(
      'the lease renewal thread failed; until this node restarts, it loses its lease if its event loop stalls',
      { event: 'lease.thread-failed', reason: errorMessage(error) },
    )
  }

  #take({ leaseId, sentMs, sentWallMs, response }: Report): void {
    // Convert to the node's clock. Reading that clock first makes any error shorten the lease, which is safe.
    const ownSentMs = this.#context.clock.now() - sharedNow() + sentMs
    if (isAlive(Buffer.from(response))) this.#listener({ leaseId, sentMs: ownSentMs, sentWallMs })
  }
}

function isAlive(response: Buffer): boolean {
  const reader = new ProtobufReader(response)
  try {
    while (reader.field() !== TTL_FIELD) reader.skip()
    return Number(reader.longNumber()) > 0
  } catch {
    return false
  }
}

function sharedNow(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

/** The thread's program. It is evaluated from its source, so it must not refer to anything else in this module. */
function renewWhenDue(
  port: MessagePort,
  connect: typeof etcdConnect,
  call: typeof etcdCall,
  now: () => number,
): void {
  /** A firewall may silently drop a connection that is idle for long. */
  const IDLE_MS_MAX = 10_000
  process.getBuiltinModule('node:http2') // loads it ahead of the first stall
  let timer: NodeJS.Timeout | undefined
  let current: { readonly url: string; readonly session: ClientHttp2Session } | undefined
  const sessionTo = (target: EtcdTarget): ClientHttp2Session => {
    if (current?.url === target.url && !current.session.closed && !current.session.destroyed)
      return current.session
    const session = connect(target)
    session.setTimeout(IDLE_MS_MAX, () => session.destroy())
    current = { url: target.url, session }
    return session
  }
  const renew = ({ leaseId, target, request, atMs, forMs, intervalMs }: Order, again: () => void): void => {
    const sent = { sentMs: now(), sentWallMs: Date.now() }
    if (sent.sentMs > atMs + forMs) return
    timer = setTimeout(again, intervalMs)
    const session = sessionTo(target)
    call(session, target, {
      method: 'Lease/LeaseKeepAlive',
      message: request,
      timeoutMs: 4 * intervalMs,
    }).then(
      response => port.postMessage({ leaseId, ...sent, response } satisfies Report),
      () => session.destroy(),
    )
  }
  port.on('message', (order: Order | undefined) => {
    clearTimeout(timer)
    if (order === undefined) return
    const again = (): void => renew(order, again)
    timer = setTimeout(again, Math.max(0, order.atMs + order.firstInMs - now()))
  })
}
