/*
 * The backup file: one gzip stream, whose checksum and length detect corruption and truncation. It contains
 *
 * - the line "grapevine backup 1"
 * - a frame with the header, as JSON
 * - a section with the cluster's settings (cluster-settings.ts), under their keys in the coordination store
 * - a section per worker with the rows of its local store, unchanged, except for those that `EXCLUDED` in node-backup.ts leaves out
 *
 * A frame is a 4-byte length and that many bytes. A section is any number of frames with rows, then an empty frame. A
 * row is a key and a value, each preceded by its 4-byte length. Numbers are big-endian.
 */
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { pipeline } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { backupInvalid, errorMessage, systemErrorCode } from '../../core/errors.ts'
import { isNodeIdValue, type NodeId, type DataDirIdentity } from '../../core/ids.ts'
import { isInteger, isString, listOf, objectOf, oneOf, where } from '../../core/json-value.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { ByteReader } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'

export interface BackupHeader extends DataDirIdentity {
  /** The member id of each worker: its configured id, with a suffix if the worker once rejoined before its failover had finished. */
  readonly members: readonly NodeId[]
  readonly version: string
  readonly takenAtMs: number
}

const isHeader = objectOf({
  cluster: isString,
  node: isNodeIdValue,
  coordination: oneOf('embedded', 'etcd'),
  members: where(listOf(isNodeIdValue), members => members.length > 0),
  takenAtMs: isInteger,
})

const SIGNATURE = 'grapevine backup '
const FIRST_LINE = `${SIGNATURE}1\n`
const LENGTH_BYTES = 4
/** Sanity limit on frame size. It leaves room for a row that holds an MQTT packet of the maximum size, 256 MiB. */
const FRAME_BYTES_MAX = 300 * 2 ** 20
const END_OF_SECTION = Buffer.alloc(LENGTH_BYTES)

/** Returns the bytes that precede the first section. */
export function encodeHeader(header: BackupHeader): Buffer {
  return Buffer.concat([Buffer.from(FIRST_LINE), encodeFrame(JSON.stringify(header))])
}

export function encodeFrame(text: string): Uint8Array {
  return new ByteWriter().text(text, LENGTH_BYTES).bytes()
}

export async function* encodeSection(
  pages: AsyncIterable<StorePage> | Iterable<StorePage>,
): AsyncGenerator<Uint8Array> {
  for await (const page of pages) if (page.length > 0) yield encodeRows(page)
  yield END_OF_SECTION
}

function encodeRows(rows: StorePage): Uint8Array {
  let length = 0
  for (const [key, value] of rows) length += 2 * LENGTH_BYTES + Buffer.byteLength(key) + value.length
  const frame = new ByteWriter(LENGTH_BYTES + length).uint32(length)
  for (const [key, value] of rows) frame.text(key, LENGTH_BYTES).uint32(value.length).raw(value)
  return frame.bytes()
}

function decodeRows(frame: Buffer): StorePage {
  const readRow = (reader: ByteReader) => [reader.text(LENGTH_BYTES), reader.raw(reader.uint32())] as const
  const rows = new ByteReader(frame).readAll(reader => reader.list(readRow))
  if (rows === undefined) throw new Error('a row is malformed')
  return rows
}

/** Splits a byte stream into frames. Reading throws if the stream ends early or a frame is malformed; `end` throws if data remains. */
export class FrameReader {
  readonly #chunks: AsyncIterator<Buffer>
  #unread: Buffer = Buffer.alloc(0)

  constructor(source: AsyncIterable<Buffer>) {
    this.#chunks = source[Symbol.asyncIterator]()
  }

  async bytes(count: number): Promise<Buffer> {
    const parts = [this.#unread]
    for (let length = this.#unread.length; length < count;) {
      const next = await this.#chunks.next()
      if (next.done === true) throw new Error('unexpected end of data')
      parts.push(next.value)
      length += next.value.length
    }
    const all = parts.length === 1 ? this.#unread : Buffer.concat(parts)
    this.#unread = all.subarray(count)
    return all.subarray(0, count)
  }

  async frame(): Promise<Buffer> {
    const length = (await this.bytes(LENGTH_BYTES)).readUInt32BE()
    if (length > FRAME_BYTES_MAX) throw new Error('a frame is too long')
    return this.bytes(length)
  }

  /** `fail` throws the caller's error in place of a read error. */
  async *section(fail: (error: unknown) => never): AsyncGenerator<StorePage> {
    try {
      for (let frame = await this.frame(); frame.length > 0; frame = await this.frame())
        yield decodeRows(frame)
    } catch (error) {
      fail(error)
    }
  }

  async end(): Promise<void> {
    if (this.#unread.length > 0 || (await this.#chunks.next()).done !== true)
      throw new Error('data follows the last section')
  }
}

/**
 * An open backup file. Read `header.members.length + 1` sections, then call `verify`; nothing read can be trusted
 * before that. `section` and `verify` fail with BACKUP_INVALID.
 */
export interface BackupReader {
  readonly header: BackupHeader
  /** The fraction of the file that has been read. */
  readonly share: number
  section(): AsyncIterable<StorePage>
  verify(): Promise<void>
  close(): void
}

export async function openBackup(file: string): Promise<BackupReader> {
  const { size } = await stat(file).catch((error: unknown) => {
    throw backupInvalid(
      `cannot read ${file} (${systemErrorCode(error) ?? errorMessage(error)}); check the path`,
    )
  })
  const input = createReadStream(file)
  // The callback ignores errors, because they surface when the frames are read.
  const frames = new FrameReader(pipeline(input, createGunzip({ chunkSize: 256 * 1024 }), () => undefined))
  const damaged = (error: unknown): never => {
    throw backupInvalid(`${file} is truncated or corrupt (${errorMessage(error)}); use another backup`)
  }
  try {
    const line = await frames.bytes(FIRST_LINE.length).then(String, (error: unknown) => {
      const code = systemErrorCode(error)
      if (code?.startsWith('E') === true) throw backupInvalid(`cannot read ${file} (${code}); check the path`)
      return code === 'Z_BUF_ERROR' ? damaged(error) : ''
    })
    if (!line.startsWith(SIGNATURE))
      throw backupInvalid(
        `${file} is not a Grapevine backup, or is corrupt; create one with: grapevine backup FILE`,
      )
    if (line !== FIRST_LINE)
      throw backupInvalid(`${file} was written by a newer Grapevine; restore it with that version`)
    return {
      header: await frames.frame().then(decodeHeader).catch(damaged),
      get share() {
        return size === 0 ? 0 : input.bytesRead / size
      },
      section: () => frames.section(damaged),
      verify: () => frames.end().catch(damaged),
      close: () => void input.destroy(),
    }
  } catch (error) {
    input.destroy()
    throw error
  }
}

/** Reads the whole file, and returns its header and the number of rows. Rejects with BACKUP_INVALID. */
export async function verifyBackup(file: string): Promise<{ header: BackupHeader; rows: number }> {
  const backup = await openBackup(file)
  try {
    let rows = 0
    for (let section = 0; section <= backup.header.members.length; section++)
      for await (const page of backup.section()) rows += page.length
    await backup.verify()
    return { header: backup.header, rows }
  } finally {
    backup.close()
  }
}

function decodeHeader(json: Buffer): BackupHeader {
  const header = JSON.parse(String(json)) as BackupHeader
  if (!isHeader(header)) throw new Error('the header is malformed')
  return header
}
