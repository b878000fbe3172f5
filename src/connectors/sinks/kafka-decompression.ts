/** Decompresses a Kafka record batch in chunks, because a batch of one megabyte can expand to gigabytes. */
import type { Transform } from 'node:stream'
import * as zlib from 'node:zlib'
import { compressionsAlgorithms as codecs } from '@platformatic/kafka'

/** Output up to this size is produced in one synchronous call, which is much cheaper than a stream. */
const SMALL = { maxOutputLength: 1024 * 1024 }
const STREAMED = { chunkSize: 256 * 1024 }

/** The Java client frames Snappy blocks behind this magic number and two version fields. Other clients write a single block. */
const XERIAL_MAGIC = Buffer.from('\x82SNAPPY\0', 'latin1')
const XERIAL_HEADER_BYTES = 16

const lz4Flag = { blockChecksum: 0x10, contentSize: 0x08 }
/** Headers of an LZ4 frame without optional fields, for the block sizes 64 KiB, 256 KiB, 1 MiB and 4 MiB. */
const LZ4_HEADERS = ['4082', '50fb', '6051', '7073'].map(end => Buffer.from(`04224d1860${end}`, 'hex'))
const LZ4_END_MARK = Buffer.alloc(4)

/** `codec` is the number in the batch's attributes. */
export async function* decompress(codec: number, bytes: Buffer): AsyncGenerator<Buffer, undefined> {
  switch (codec) {
    case codecs.none.bitmask:
      yield bytes
      break
    case codecs.gzip.bitmask:
      yield* zlibChunks(bytes, zlib.gunzipSync, zlib.createGunzip)
      break
    case codecs.zstd.bitmask:
      yield* zlibChunks(bytes, zlib.zstdDecompressSync, zlib.createZstdDecompress)
      break
    case codecs.snappy.bitmask:
      yield* snappyBlocks(bytes)
      break
    case codecs.lz4.bitmask:
      yield* lz4Blocks(bytes)
      break
    default:
      throw new Error(`compression codec ${codec} is unknown`)
  }
}

function zlibChunks(
  bytes: Buffer,
  decompressAll: (bytes: Buffer, options: typeof SMALL) => Buffer,
  createStream: (options: typeof STREAMED) => Transform,
): Iterable<Buffer> | AsyncIterable<Buffer> {
  try {
    return [decompressAll(bytes, SMALL)]
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_BUFFER_TOO_LARGE') throw error
    return createStream(STREAMED).end(bytes)
  }
}

/** The format limits a block's expansion to 22 times its size. */
function* snappyBlocks(bytes: Buffer): Iterable<Buffer> {
  if (!bytes.subarray(0, XERIAL_MAGIC.length).equals(XERIAL_MAGIC)) {
    yield codecs.snappy.decompressSync(bytes)
    return
  }
  for (let start = XERIAL_HEADER_BYTES; start < bytes.length;) {
    const end = start + 4 + bytes.readUInt32BE(start)
    yield codecs.snappy.decompressSync(bytes.subarray(start + 4, end))
    start = end
  }
}

/** The library decompresses only whole frames. Kafka requires independent blocks, so each block can be given a frame of its own. */
function* lz4Blocks(bytes: Buffer): Iterable<Buffer> {
  const flags = bytes.readUInt8(4)
  const header = LZ4_HEADERS[(bytes.readUInt8(5) >> 4) & 3]!
  let start = header.length + (flags & lz4Flag.contentSize ? 8 : 0)
  while (bytes.readUInt32LE(start) !== 0) {
    const end = start + 4 + (bytes.readUInt32LE(start) & 0x7fff_ffff) // the top bit marks an uncompressed block
    yield codecs.lz4.decompressSync(Buffer.concat([header, bytes.subarray(start, end), LZ4_END_MARK]))
    start = end + (flags & lz4Flag.blockChecksum ? 4 : 0)
  }
}
