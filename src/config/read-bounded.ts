import { createReadStream } from 'node:fs'
import type { Readable } from 'node:stream'

/** Returns the contents of a file or pipe, or undefined if it holds more than `bytesMax`. Stops reading at the limit. */
export async function readBounded(source: string | Readable, bytesMax: number): Promise<Buffer | undefined> {
  const chunks: Buffer[] = []
  let size = 0
  const stream = typeof source === 'string' ? createReadStream(source) : source
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    size += chunk.length
    if (size > bytesMax) return undefined
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}
