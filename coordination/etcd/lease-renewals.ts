import type { IDuplexStream, ILeaseKeepAliveRequest, ILeaseKeepAliveResponse } from 'etcd3'
import { errorMessage } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { EtcdClient } from './etcd-client.ts'

type Stream = IDuplexStream<ILeaseKeepAliveRequest, ILeaseKeepAliveResponse>
type LeaseState = 'alive' | 'expired'

/** A keepalive stream with at most one unanswered request, so that a response cannot be mistaken for that of a later request. */
class RenewalStream {
  readonly client: EtcdClient
  isOpen = true
  readonly #stream: Stream
  #response: PromiseWithResolvers<LeaseState> | undefined

  constructor(client: EtcdClient, stream: Stream) {
    this.client = client
    this.#stream = stream
    stream.on('data', ({ TTL }) => this.#response?.resolve(Number(TTL) > 0 ? 'alive' : 'expired'))
    stream.on('error', error => this.#fail(error))
    stream.on('end', () => this.#fail(new Error('etcd ended the keepalive stream')))
  }

  renew(leaseId: string): Promise<LeaseState> {
    this.#response = Promise.withResolvers()
    this.#stream.write({ ID: leaseId })
    return this.#response.promise
  }

  /** Cancelling a writable stream makes etcd3 replace an unresponsive connection, as it does after a call's own deadline. */
  timeOut(): void {
    this.#fail(new Error('4 DEADLINE_EXCEEDED: Deadline exceeded'))
    this.#stream.cancel()
  }

  close(): void {
    this.#stream.end()
    this.#stream.cancel()
  }

  #fail(error: Error): void {
    this.isOpen = false
    this.#response?.reject(error)
  }
}

/**
 * Renews leases. While renewals succeed they share one stream, because opening a stream costs both sides more than the renewal does. Until
 * then, each has its own stream with a gRPC deadline, whose error tells a missing connection from a slow etcd.
 */
export class LeaseRenewals {
  readonly #clock: Clock
  /** The client whose latest renewal has succeeded. */
  #working: EtcdClient | undefined
  /** Undefined while a renewal uses the shared stream. */
  #idle: RenewalStream | undefined
  #isClosed = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  async renew(client: EtcdClient, leaseId: string, deadline: number): Promise<LeaseState> {
    const idle = this.#takeIdle(client)
    const isShared = idle !== undefined || client === this.#working
    this.#working = undefined
    const stream =
      idle ?? new RenewalStream(client, await client.leaseClient.leaseKeepAlive(isShared ? {} : { deadline }))
    const leftMs = Math.max(0, deadline - this.#clock.wallNow())
    const timer = isShared ? this.#clock.schedule(leftMs, () => stream.timeOut()) : undefined
    try {
      const state = await stream.renew(leaseId)
      this.#working = client
      if (isShared && !this.#isClosed) this.#idle ??= stream
      return state
    } catch (error) {
      if (errorMessage(error).includes('requested lease not found')) return 'expired'
      throw error
    } finally {
      timer?.cancel()
      if (stream !== this.#idle) stream.close()
    }
  }

  close(): void {
    this.#isClosed = true
    this.#idle?.close()
    this.#idle = undefined
  }

  #takeIdle(client: EtcdClient): RenewalStream | undefined {
    const stream = this.#idle
    this.#idle = undefined
    if (stream?.client === client && stream.isOpen) return stream
    stream?.close()
    return undefined
  }
}
