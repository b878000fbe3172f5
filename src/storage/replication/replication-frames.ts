/*
 * Codec for the frames between a store's owner and its replica host on the `copies` channel (WIRE.md).
 *
 * Keys and names are UTF-8 with a 4-byte length prefix; group numbers, incarnations and times are IEEE doubles, exact to 2^53. A long
 * write group or index is split into several frames, all but the last with the `hasMore` flag.
 */
import type { StoreOperation } from '../../../core/ports/storage/store.ts'

/** One row of a resync: a key of the owner's store and the fingerprint of its value. */
export interface IndexRow {
  readonly key: string
  readonly fingerprint: bigint
}

/** The state of a replica. `name` is empty while the replica is incomplete. */
export interface ReplicaState {
  readonly name: string
  /** The owner incarnation whose groups the replica has, up to `number`; 0 if the replica is incomplete, or to force a full comparison. */
  readonly incarnation: number
  readonly number: number
}

/** Relates a replica's state to the owner's change log, so that a restarted owner can resync only the changed rows. */
export interface ReplicaOrigin {
  /** Identifies the opening of the owner's store (`ChangeLog.run`) that the replica's `number` refers to. */
  readonly run: string
  /** The replica host knows the keys of every write group above this number. */
  readonly keysKnownAbove: number
}

export type ReplicationFrame =
  /** From the owner when the link comes up or it chooses this replica host: requests the replica's state. */
  | { readonly type: 'ask' }
  /** `group`: a group of writes. `rows` (with number 0): resynced rows, which `need` requested or the owner's change log lists. */
  | {
      readonly type: 'group' | 'rows'
      readonly number: number
      readonly operations: readonly StoreOperation[]
      readonly hasMore: boolean
    }
  /** Starts a resync: index rows for all the owner's replicated keys follow in key order, while groups continue. */
  | { readonly type: 'compare' }
  | { readonly type: 'index'; readonly rows: readonly IndexRow[]; readonly hasMore: boolean }
  /** Ends a resync: the replica is complete once it has the groups up to this number. */
  | { readonly type: 'level'; readonly number: number; readonly run: string | undefined }
  /** Starts a resync of changed rows only, and requests the keys of the groups above `number`, which the owner has lost. */
  | { readonly type: 'resume'; readonly number: number; readonly run: string }
  /** From the replica host, in response to `ask` and `level`, and after committing groups outside a resync. */
  | ({ readonly type: 'state'; readonly origin: ReplicaOrigin | undefined } & ReplicaState)
  /** From the replica host: the keys of an index frame whose rows the owner must resend, or the keys that `resume` requested. */
  | { readonly type: 'need'; readonly keys: readonly string[] }
  /** The owner's heartbeat, with its current `Timeline` time. */
  | { readonly type: 'beat'; readonly lineMs: number }

const types = [
  'ask',
  'group',
  'rows',
  'compare',
  'index',
  'level',
  'state',
  'need',
  'beat',
  'resume',
] as const

/** Target size of a `group` or `rows` frame, which exceeds it by at most one operation. */
const FRAME_BYTES = 256 * 1024
const HEAD_BYTES = 1 + 1 + 8
const NO_VALUE = 0xffff_ffff

/** Encodes a write group or resynced rows as one or more frames. */
export function encodeOperations(
  type: 'group' | 'rows',
  number: number,
  operations: readonly StoreOperation[],
): readonly Uint8Array[] {
  const frames: Buffer[] = []
  for (let from = 0; from < operations.length || frames.length === 0;) {
    let bytes = HEAD_BYTES
    let to = from
    for (; to < operations.length && (to === from || bytes < FRAME_BYTES); to++)
      bytes += operationBytes(operations[to] as StoreOperation)
    const frame = begin(type, bytes, to < operations.length)
    let at = frame.writeDoubleBE(number, 2)
    for (const operation of operations.slice(from, to)) {
      at = writeText(frame, operation.key, at)
      if (operation.type === 'del') at = frame.writeUInt32BE(NO_VALUE, at)
      else {
        at = frame.writeUInt32BE(operation.value.length, at)
        frame.set(operation.value, at)
        at += operation.value.length
      }
    }
    frames.push(frame)
    from = to
  }
  return frames
}

export function encodeIndex(rows: readonly IndexRow[], hasMore: boolean): Uint8Array {
  const bytes = rows.reduce((sum, { key }) => sum + textBytes(key) + 8, 2)
  const frame = begin('index', bytes, hasMore)
  let at = 2
  for (const { key, fingerprint } of rows) at = frame.writeBigUInt64BE(fingerprint, writeText(frame, key, at))
  return frame
}

export function encodeNeed(keys: readonly string[]): Uint8Array {
  const frame = begin(
    'need',
    keys.reduce((sum, key) => sum + textBytes(key), 2),
  )
  let at = 2
  for (const key of keys) at = writeText(frame, key, at)
  return frame
}

export function encodeState({ name, incarnation, number }: ReplicaState, origin?: ReplicaOrigin): Uint8Array {
  const frame = begin(
    'state',
    2 + 16 + textBytes(name) + (origin === undefined ? 0 : 8 + textBytes(origin.run)),
  )
  const at = writeText(frame, name, frame.writeDoubleBE(number, frame.writeDoubleBE(incarnation, 2)))
  if (origin !== undefined) writeText(frame, origin.run, frame.writeDoubleBE(origin.keysKnownAbove, at))
  return frame
}

export function encodeLevel(number: number, run?: string): Uint8Array {
  return encodeNumber('level', number, run)
}

export function encodeResume(number: number, run: string): Uint8Array {
  return encodeNumber('resume', number, run)
}

export function encodeBeat(lineMs: number): Uint8Array {
  return encodeNumber('beat', lineMs)
}

function encodeNumber(type: 'level' | 'resume' | 'beat', number: number, run?: string): Uint8Array {
  const frame = begin(type, 10 + (run === undefined ? 0 : textBytes(run)))
  const at = frame.writeDoubleBE(number, 2)
  if (run !== undefined) writeText(frame, run, at)
  return frame
}

export function encodeBare(type: 'ask' | 'compare'): Uint8Array {
  return begin(type, 2)
}

/** Returns undefined for an invalid frame. Decoded values are views of `bytes`. */
export function decodeReplicationFrame(bytes: Uint8Array): ReplicationFrame | undefined {
  const frame = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  try {
    return decode(frame)
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}

function decode(frame: Buffer): ReplicationFrame | undefined {
  const type = types[frame.readUInt8(0)]
  const hasMore = frame.readUInt8(1) === 1
  const reader = new Reader(frame)
  switch (type) {
    case 'ask':
    case 'compare':
      return { type }
    case 'group':
    case 'rows': {
      const number = reader.count()
      const operations: StoreOperation[] = []
      while (!reader.isAtEnd) operations.push(reader.operation())
      return { type, number, operations, hasMore }
    }
    case 'index': {
      const rows: IndexRow[] = []
      while (!reader.isAtEnd) rows.push({ key: reader.text(), fingerprint: reader.fingerprint() })
      return { type, rows, hasMore }
    }
    case 'level':
      return { type, number: reader.count(), run: reader.isAtEnd ? undefined : reader.text() }
    case 'resume':
      return { type, number: reader.count(), run: reader.text() }
    case 'beat':
      return { type, lineMs: reader.number() }
    case 'state': {
      const state = { incarnation: reader.count(), number: reader.count(), name: reader.text() }
      const origin = reader.isAtEnd ? undefined : { keysKnownAbove: reader.count(), run: reader.text() }
      return { type, ...state, origin }
    }
    case 'need': {
      const keys: string[] = []
      while (!reader.isAtEnd) keys.push(reader.text())
      return { type, keys }
    }
    default:
      return undefined
  }
}

/** Reads fields in order. Throws RangeError if the frame is too short or a number is invalid. */
class Reader {
  readonly #frame: Buffer
  #at = 2

  constructor(frame: Buffer) {
    this.#frame = frame
  }

  get isAtEnd(): boolean {
    return this.#at === this.#frame.length
  }

  number(): number {
    this.#at += 8
    const value = this.#frame.readDoubleBE(this.#at - 8)
    if (!Number.isFinite(value)) throw new RangeError('the number is not finite')
    return value
  }

  count(): number {
    const value = this.number()
    if (!Number.isSafeInteger(value) || value < 0) throw new RangeError('the number is not a count')
    return value
  }

  fingerprint(): bigint {
    this.#at += 8
    return this.#frame.readBigUInt64BE(this.#at - 8)
  }

  text(): string {
    return this.#take(this.#length()).toString('utf8')
  }

  operation(): StoreOperation {
    const key = this.text()
    const length = this.#length()
    return length === NO_VALUE ? { type: 'del', key } : { type: 'put', key, value: this.#take(length) }
  }

  #length(): number {
    this.#at += 4
    return this.#frame.readUInt32BE(this.#at - 4)
  }

  #take(length: number): Buffer {
    const from = this.#at
    this.#at += length
    if (this.#at > this.#frame.length) throw new RangeError('the frame is truncated')
    return this.#frame.subarray(from, this.#at)
  }
}

function begin(type: ReplicationFrame['type'], bytes: number, hasMore = false): Buffer {
  const frame = Buffer.allocUnsafe(bytes)
  frame[0] = types.indexOf(type)
  frame[1] = hasMore ? 1 : 0
  return frame
}

function operationBytes(operation: StoreOperation): number {
  return textBytes(operation.key) + 4 + (operation.type === 'put' ? operation.value.length : 0)
}

function textBytes(text: string): number {
  return 4 + Buffer.byteLength(text)
}

function writeText(frame: Buffer, text: string, at: number): number {
  const length = frame.write(text, at + 4)
  frame.writeUInt32BE(length, at)
  return at + 4 + length
}
