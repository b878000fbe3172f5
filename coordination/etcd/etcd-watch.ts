import { EventEmitter } from 'node:events'
import type { IDuplexStream, IWatchRequest, IWatchResponse } from 'etcd3'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type {
  CoordinationEvent,
  CoordinationStore,
  CoordinationWatch,
  CoordinationWatcher,
} from '../../core/ports/coordination-store.ts'
import { Backoff } from '../../core/backoff.ts'
import type { BrokenWatches } from './broken-watches.ts'
import { faultReason } from './etcd-faults.ts'
import type { EtcdEndpoint, EtcdEndpoints } from './etcd-endpoints.ts'
import { prefixRange, toEntry } from './etcd-messages.ts'

type Stream = IDuplexStream<IWatchRequest, IWatchResponse>

interface EtcdWatchContext extends Pick<BasePorts, 'clock' | 'random'>, Pick<CoordinationStore, 'range'> {
  readonly endpoints: EtcdEndpoints
  /** Shared by all watches of the store. */
  readonly broken: BrokenWatches
}

/**
 * One watch on its own stream. etcd3's watcher resumes automatically and may skip events, so this one never resumes:
 * whenever the stream ends it lists the keys again, resets its watcher and watches from that revision.
 */
export class EtcdWatch implements CoordinationWatch {
  readonly #context: EtcdWatchContext
  readonly #prefix: string
  readonly #watcher: CoordinationWatcher
  readonly #backoff: Backoff
  readonly #forgetMoves: () => void
  #stream: Stream | undefined
  #endpoint: EtcdEndpoint | undefined
  #closed = false

  constructor(context: EtcdWatchContext, prefix: string, watcher: CoordinationWatcher) {
    this.#context = context
    this.#prefix = prefix
    this.#watcher = watcher
    this.#backoff = new Backoff(context.clock, context.random, 100, 3000)
    // A stream to a failed etcd member may stay open but silent, so restart the watch whenever calls move to another endpoint.
    this.#forgetMoves = context.endpoints.onMoved(() => {
      if (this.#endpoint !== context.endpoints.current) this.#onEnd(this.#stream, 'moved to another endpoint')
    })
    void this.#begin()
  }

  close(): void {
    this.#closed = true
    this.#context.broken.forget(this)
    this.#forgetMoves()
    if (this.#stream !== undefined) endStream(this.#stream)
    this.#stream = undefined
  }

  async #begin(): Promise<void> {
    const listed = await this.#context.range(this.#prefix).catch(faultReason)
    if (this.#closed) return
    if (typeof listed === 'string') {
      this.#again(listed)
      return
    }
    this.#watcher.onReset(listed.entries, listed.revision)
    this.#endpoint = this.#context.endpoints.current
    const opened = await this.#endpoint.client.watchClient.watch().catch(faultReason)
    if (typeof opened === 'string') {
      this.#again(opened)
      return
    }
    this.#listen(opened, listed.revision)
  }

  #listen(stream: Stream, afterRevision: number): void {
    // etcd3's listener would close the current connection even if this stream is on an earlier one, so watches would break each other
    // forever.
    if (stream instanceof EventEmitter) stream.removeAllListeners('error')
    stream.on('data', response => this.#onResponse(stream, response))
    stream.on('error', error => this.#onEnd(stream, faultReason(error)))
    stream.on('end', () => this.#onEnd(stream, 'etcd ended the stream'))
    if (this.#closed) {
      endStream(stream)
      return
    }
    this.#stream = stream
    stream.write({
      create_request: { ...prefixRange(this.#prefix), start_revision: String(afterRevision + 1) },
    })
    if (this.#endpoint !== this.#context.endpoints.current) this.#onEnd(stream, 'moved to another endpoint')
  }

  #onResponse(stream: Stream, response: IWatchResponse): void {
    if (stream !== this.#stream || this.#closed) return
    if (response.canceled) {
      const compacted = Number(response.compact_revision) > 0
      this.#onEnd(stream, compacted ? 'the history was compacted' : faultReason(response.cancel_reason))
      return
    }
    this.#backoff.reset()
    this.#context.broken.works(this)
    const last = response.events[response.events.length - 1]
    if (last === undefined) return
    this.#watcher.onEvents(response.events.map(toEvent), Number(last.kv.mod_revision))
  }

  #onEnd(stream: Stream | undefined, reason: string): void {
    if (stream === undefined || stream !== this.#stream || this.#closed) return
    this.#stream = undefined
    endStream(stream)
    this.#again(reason)
  }

  #again(reason: string): void {
    if (this.#closed) return
    this.#context.broken.broke(this, this.#prefix, reason)
    this.#context.clock.schedule(this.#backoff.next(), () => {
      if (!this.#closed) void this.#begin()
    })
  }
}

function toEvent(event: IWatchResponse['events'][number]): CoordinationEvent {
  const entry = toEntry(event.kv)
  // etcd3's proto file spells the type `Put` and etcd's own spells it `PUT`, so ignore the case.
  return event.type.toUpperCase() === 'PUT'
    ? { type: 'put', entry }
    : { type: 'delete', key: entry.key, revision: entry.modRevision }
}

/** Ends the stream before cancelling it: cancelling a writable stream makes etcd3 close all the client's channels. */
function endStream(stream: Stream): void {
  stream.end()
  stream.cancel()
}
