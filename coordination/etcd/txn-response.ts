import type {
  CoordinationEntry,
  CoordinationOperationResult,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { ProtobufReader } from './protobuf-reader.ts'

const NONE = new Uint8Array()
const PUT: CoordinationOperationResult = { type: 'put' }

/**
 * Decodes etcd's TxnResponse from protobuf, without intermediate message objects; the counterpart of `encodeTxnRequest`.
 * Field numbers are those of etcd's `rpc.proto` and `kv.proto`. Throws on malformed input.
 */
export function decodeTxnResponse(bytes: Buffer): CoordinationTransactionResult {
  const revision = readRevision(new ProtobufReader(bytes), bytes.length)
  return readTransaction(new ProtobufReader(bytes), bytes.length, revision)
}

/** Reads the store revision from the top-level header; the headers of nested transactions are empty. */
function readRevision(reader: ProtobufReader, end: number): number {
  while (reader.at < end) {
    if (reader.field() !== 1) {
      reader.skip()
      continue
    }
    const headerEnd = reader.end()
    while (reader.at < headerEnd) {
      if (reader.field() === 3) return reader.number()
      reader.skip()
    }
  }
  throw new Error('an etcd response has no revision')
}

function readTransaction(
  reader: ProtobufReader,
  end: number,
  revision: number,
): CoordinationTransactionResult {
  const results: CoordinationOperationResult[] = []
  let succeeded = false
  while (reader.at < end) {
    const field = reader.field()
    if (field === 2) succeeded = reader.number() !== 0
    else if (field === 3) results.push(readResult(reader, reader.end(), revision))
    else reader.skip()
  }
  return { succeeded, revision, results }
}

function readResult(reader: ProtobufReader, end: number, revision: number): CoordinationOperationResult {
  const field = reader.field()
  const innerEnd = reader.end()
  if (innerEnd === end) {
    if (field === 1) return { type: 'get', entry: readFound(reader, end) }
    if (field === 3) return { type: 'delete', deleted: readDeleted(reader, end) }
    if (field === 4) return { type: 'transaction', result: readTransaction(reader, end, revision) }
    if (field === 2) {
      reader.at = end
      return PUT
    }
  }
  throw new Error('an etcd response contains an unknown operation')
}

/** The first entry of a RangeResponse; undefined when there is none. */
function readFound(reader: ProtobufReader, end: number): CoordinationEntry | undefined {
  let found: CoordinationEntry | undefined
  while (reader.at < end) {
    if (reader.field() === 2 && found === undefined) found = readEntry(reader, reader.end())
    else reader.skip()
  }
  return found
}

function readEntry(reader: ProtobufReader, end: number): CoordinationEntry {
  let value: Uint8Array = NONE
  const entry = { key: '', createRevision: 0, modRevision: 0, leaseId: '0' }
  while (reader.at < end) {
    const field = reader.field()
    if (field === 1) entry.key = reader.binary().toString()
    else if (field === 2) entry.createRevision = reader.number()
    else if (field === 3) entry.modRevision = reader.number()
    else if (field === 5) value = reader.binary()
    else if (field === 6) entry.leaseId = reader.longNumber()
    else reader.skip()
  }
  return { ...entry, value }
}

function readDeleted(reader: ProtobufReader, end: number): number {
  let deleted = 0
  while (reader.at < end) {
    if (reader.field() === 2) deleted = reader.number()
    else reader.skip()
  }
  return deleted
}
