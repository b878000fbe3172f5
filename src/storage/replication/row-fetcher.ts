import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import { within } from '../../../core/promises.ts'
import type { FetchedRows } from '../integrity/copy-rows.ts'
import { encodeControl, encodeFetched, type FetchRequest } from './replication-frames.ts'
import type { Scrubber } from '../integrity/scrubber.ts'

const TIMEOUT_MS = 20_000
const UNAVAILABLE: FetchedRows = { rows: [], isCurrent: false, isIntact: false }

/** The copy that a `fetch` frame asks for. */
export interface FetchTarget {
  readonly scrubber: Pick<Scrubber, 'readForRepair'>
  isCurrent(): boolean
}

/** Exchanges `fetch` and `fetched` frames, with which an owner and its replica repair each other. */
export class RowFetcher {
  readonly #clock: Pick<Clock, 'schedule'>
  readonly #transport: Pick<PeerTransport, 'send'>
  /** The requests in progress by id, for each linked node. */
  readonly #links = new Map<NodeId, Map<number, (rows?: FetchedRows) => void>>()
  #lastId = 0

  constructor(clock: Pick<Clock, 'schedule'>, transport: Pick<PeerTransport, 'send'>) {
    this.#clock = clock
    this.#transport = transport
  }

  linkUp(nodeId: NodeId): void {
    this.linkDown(nodeId)
    this.#links.set(nodeId, new Map())
  }

  linkDown(nodeId: NodeId): void {
    for (const settle of this.#links.get(nodeId)?.values() ?? []) settle()
    this.#links.delete(nodeId)
  }

  /** `isCurrent`: false if this side already knows that the copies differ. Resolves with undefined if there is no response. */
  async fetch(
    nodeId: NodeId,
    request: Omit<FetchRequest, 'id'>,
    isCurrent: boolean,
  ): Promise<FetchedRows | undefined> {
    const requests = this.#links.get(nodeId)
    const id = ++this.#lastId
    const frame = encodeControl({ type: 'fetch', ...request, id })
    if (requests === undefined || !this.#transport.send(nodeId, 'copies', frame)) return undefined
    const response = new Promise<FetchedRows | undefined>(resolve => requests.set(id, resolve))
    const fetched = await within(this.#clock, TIMEOUT_MS, response)
    requests.delete(id)
    return fetched && { ...fetched, isCurrent: isCurrent && fetched.isCurrent }
  }

  onFetched(nodeId: NodeId, id: number, fetched: FetchedRows): void {
    // The values are views of the link's receive buffer.
    const rows = fetched.rows.map(([key, value]) => [key, Buffer.from(value)] as const)
    this.#links.get(nodeId)?.get(id)?.({ ...fetched, rows })
  }

  /** Never rejects. If the link's buffer is full, the requester times out and retries. */
  async respond(
    nodeId: NodeId,
    { id, isContinued, from, to }: FetchRequest,
    target: FetchTarget | undefined,
  ): Promise<void> {
    const link = this.#links.get(nodeId)
    const wasCurrent = target?.isCurrent() === true
    const read = await target?.scrubber.readForRepair({ from, to }, isContinued).catch(() => undefined)
    if (this.#links.get(nodeId) !== link) return
    const response = read && { ...read, isCurrent: wasCurrent && target?.isCurrent() }
    this.#transport.send(nodeId, 'copies', encodeFetched(id, response ?? UNAVAILABLE))
  }
}
