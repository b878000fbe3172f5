import { once } from 'node:events'
import { connect } from 'node:net'
import { GrapevineError } from '../../core/errors.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type {
  CoordinationOutcome,
  CoordinationStore,
  CoordinationTransaction,
  CoordinationWatch,
  CoordinationWatcher,
} from '../../core/ports/coordination-store.ts'
import { steppedTimeout } from '../../core/stepped-timeout.ts'
import { StoreRefusal } from '../store/store-refusal.ts'
import { MessageChannel } from './message-channel.ts'
import type { StoreAnswer, StoreCall, StoreRequest, StoreFault } from './store-messages.ts'
import { storeClosed } from '../store/store-calls.ts'

interface Waiting {
  readonly resolve: (value: unknown) => void
  readonly reject: (error: Error) => void
  readonly deadline: Timer
}

export interface HostedStoreOptions {
  readonly clock: Clock
  /** Deadline for every call. The default of 5000 is above the hosting store's own timeout. */
  readonly timeoutMs?: number
}

/**
 * Client for an embedded coordination store that another process hosts on a Unix socket. It never reconnects, because this
 * process stops when the hosting process does.
 */
export class HostedCoordinationStore implements CoordinationStore {
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #waiting = new Map<number, Waiting>()
  readonly #watchers = new Map<number, CoordinationWatcher>()
  #channel: MessageChannel<StoreRequest, StoreAnswer> | undefined
  #isClosed = false
  #lastId = 0

  static async connect(path: string, options: HostedStoreOptions): Promise<HostedCoordinationStore> {
    const store = new HostedCoordinationStore(options)
    const socket = connect(path)
    await once(socket, 'connect')
    store.#channel = new MessageChannel(
      socket,
      answer => store.#onAnswer(answer),
      () => store.#onGone(),
    )
    return store
  }

  private constructor({ clock, timeoutMs = 5000 }: HostedStoreOptions) {
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  readonly get = (key: string) => this.#call('get', key)
  readonly range = (prefix: string) => this.#call('range', prefix)
  readonly grantLease = (ttlMs: number) => this.#call('grantLease', ttlMs)
  readonly keepAlive = (leaseId: string) => this.#call('keepAlive', leaseId)
  readonly revokeLease = (leaseId: string) => this.#call('revokeLease', leaseId)
  readonly compact = (revision: number) => this.#call('compact', revision)
  readonly status = () => this.#call('status')

  async transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    const reason = this.#fault()
    if (reason !== undefined) return { outcome: 'unavailable', reason: reason.message }
    try {
      return await this.#call('transact', transaction)
    } catch (error) {
      return { outcome: 'unknown', reason: (error as Error).message }
    }
  }

  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    const id = ++this.#lastId
    if (this.#isClosed) return { close: () => undefined }
    this.#watchers.set(id, watcher)
    this.#channel?.send({ id, call: 'watch', prefix })
    return {
      close: () => {
        if (this.#watchers.delete(id)) this.#channel?.send({ id, call: 'unwatch' })
      },
    }
  }

  close(): Promise<void> {
    if (this.#isClosed) return Promise.resolve()
    this.#isClosed = true
    this.#watchers.clear()
    this.#channel?.close()
    this.#failAll(storeClosed())
    return Promise.resolve()
  }

  #fault(): GrapevineError | undefined {
    if (this.#isClosed) return storeClosed()
    return this.#channel === undefined ? gone() : undefined
  }

  #call<Call extends StoreCall>(
    call: Call,
    ...parameters: Parameters<CoordinationStore[Call]>
  ): ReturnType<CoordinationStore[Call]> {
    const answer = new Promise((resolve, reject) => {
      const fault = this.#fault()
      if (fault !== undefined) {
        reject(fault)
        return
      }
      const id = ++this.#lastId
      const deadline = steppedTimeout(this.#clock, this.#timeoutMs, () => {
        this.#waiting.delete(id)
        reject(new GrapevineError('COORDINATION_UNAVAILABLE', 'the coordination store request timed out'))
      })
      this.#waiting.set(id, { resolve, reject, deadline })
      this.#channel?.send({ id, call, parameters } as StoreRequest)
    })
    return answer as ReturnType<CoordinationStore[Call]>
  }

  #onAnswer(answer: StoreAnswer): void {
    const { id } = answer
    if ('events' in answer) return this.#watchers.get(id)?.onEvents(answer.events, answer.revision)
    if ('reset' in answer) return this.#watchers.get(id)?.onReset(answer.reset, answer.revision)
    const waiting = this.#waiting.get(id)
    if (waiting === undefined) return
    this.#waiting.delete(id)
    waiting.deadline.cancel()
    if ('value' in answer) waiting.resolve(answer.value)
    else waiting.reject(errorOf(answer.fault))
  }

  #onGone(): void {
    this.#channel = undefined
    this.#failAll(gone())
  }

  #failAll(error: Error): void {
    for (const { reject, deadline } of this.#waiting.values()) {
      deadline.cancel()
      reject(error)
    }
    this.#waiting.clear()
  }
}

function errorOf({ code, message, isRefusal }: StoreFault): Error {
  if (isRefusal) return new StoreRefusal(message)
  return code === undefined ? new Error(message) : new GrapevineError(code, message)
}

function gone(): GrapevineError {
  return new GrapevineError(
    'COORDINATION_UNAVAILABLE',
    'lost the connection to the process that hosts the coordination store',
  )
}
