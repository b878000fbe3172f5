/**
 * Preloaded into a broker to timestamp subscription changes and their `applied` acknowledgements. The broker's own metrics cannot
 * replace this: they include the acknowledgement's return trip. Each connection to the Unix socket `<directory>/<node id>` receives
 * the events since the previous one; `directory` is a query parameter of this module's URL.
 */
import { createServer } from 'node:net'
import { join } from 'node:path'
import { AppliedTracker } from '../../gossip/applied-tracker.ts'
import { InterestExchange } from '../../gossip/interest-exchange.ts'
import { decodeInterestFrame } from '../../gossip/wire/interest-frame-codec.ts'
import { Libp2pPeerTransport } from '../../src/mesh/libp2p-peer-transport.ts'

export interface ProbeEvents {
  /** `sequence` is the last sequence number of the batch that announced the change. */
  readonly changes: { readonly filter: string; readonly atMs: number; sequence?: number }[]
  readonly applied: { readonly origin: string; readonly atMs: number; readonly sequence: number }[]
}

const directory = new URL(import.meta.url).searchParams.get('directory') ?? ''
let events: ProbeEvents = { changes: [], applied: [] }
const unannounced: ProbeEvents['changes'] = []

/** All processes of a machine share this clock. */
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6

function beforeEachCall<Name extends string, Args extends unknown[]>(
  prototype: Record<NoInfer<Name>, (...args: Args) => unknown>,
  name: Name,
  observe: (...args: Args) => void,
): void {
  const original = prototype[name]
  prototype[name] = function (this: unknown, ...args) {
    observe(...args)
    return original.apply(this, args)
  }
}

beforeEachCall(InterestExchange.prototype, 'start', (nodeId: string, _incarnation: number) => {
  createServer(socket => {
    socket.end(JSON.stringify(events))
    events = { changes: [], applied: [] }
  })
    .listen(join(directory, nodeId))
    .unref()
})

beforeEachCall(InterestExchange.prototype, 'added', (filter: string) => {
  const change = { filter, atMs: nowMs() }
  events.changes.push(change)
  unannounced.push(change)
})

beforeEachCall(AppliedTracker.prototype, 'batchSent', (sequence: number, _changedAtMs: number) => {
  for (const change of unannounced.splice(0)) change.sequence = sequence
})

beforeEachCall(
  Libp2pPeerTransport.prototype,
  'send',
  (...[origin, channel, bytes]: Parameters<Libp2pPeerTransport['send']>) => {
    const frame = channel === 'interest' ? decodeInterestFrame(bytes) : undefined
    if (frame?.type === 'applied') events.applied.push({ origin, atMs: nowMs(), sequence: frame.sequence })
  },
)
