// Preloaded into each node of `bench age` (`node --expose-gc --import`). It answers every connection to the Unix socket `AGE_PROBE_SOCKET`
// with a `Probe` in JSON, and applies those of `AGE_PROBE_HORIZONS` that have no configuration key.
import { readdirSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { isMainThread } from 'node:worker_threads'
import { Level } from 'level'
import { limits } from '../../core/limits.ts'
import { sum } from '../report/statistics.ts'
import type { ShortenedHorizons } from './horizons.ts'

export interface Probe {
  /** After a full garbage collection, with the buffers outside the heap. */
  readonly heapBytes: number
  readonly rssBytes: number
  /** File descriptors, including sockets. */
  readonly openFiles: number
  /** Keys and values in the node's own store. Unlike its files, they exclude garbage that awaits compaction. */
  readonly rowBytes: number
}

interface NativeLevel {
  readonly status: string
  _open: (this: NativeLevel, options: object) => Promise<void>
  getProperty(name: string): string
  compactRange(from: string, to: string, options: object): Promise<void>
}

const LEVEL_CHECK_MS = 5000

const { AGE_PROBE_SOCKET: path = '', AGE_PROBE_STORE: storeDir = '' } = process.env

async function probe(): Promise<Probe> {
  globalThis.gc?.()
  const { heapUsed, external, rss } = process.memoryUsage()
  const openFiles = readdirSync('/proc/self/fd').length
  return { heapBytes: heapUsed + external, rssBytes: rss, openFiles, rowBytes: await rowBytes() }
}

async function rowBytes(): Promise<number> {
  // In multithreading mode, this shares the database that the node has open.
  const options = { multithreading: true, keyEncoding: 'view', valueEncoding: 'view' }
  const store = new Level<Uint8Array, Uint8Array>(storeDir, options)
  let bytes = 0
  try {
    for await (const [key, value] of store.iterator()) bytes += key.length + value.length
  } finally {
    await store.close()
  }
  return bytes
}

function shorten(shortened: ShortenedHorizons): void {
  Object.assign(limits, shortened.limits)
  const level = Level.prototype as unknown as NativeLevel
  const open = level._open
  level._open = async function (options) {
    await open.call(this, { ...options, writeBufferSize: shortened.writeBufferBytes })
    void limitLevel1(this, shortened.level1Bytes)
  }
}

/** LevelDB has no option for the size of level 1, so this compacts the database whenever that level is larger than `bytesMax`. */
async function limitLevel1(database: NativeLevel, bytesMax: number): Promise<void> {
  for (;;) {
    await setTimeout(LEVEL_CHECK_MS, undefined, { ref: false })
    if (database.status !== 'open') return
    const [, , level1 = ''] = database.getProperty('leveldb.sstables').split(/^--- level \d+ ---$/m)
    const sizes = Array.from(level1.matchAll(/^ \d+:(\d+)\[/gm), ([, bytes]) => Number(bytes))
    if (sum(sizes) > bytesMax) await database.compactRange('', '\u{10ffff}', { keyEncoding: 'utf8' })
  }
}

shorten(JSON.parse(process.env['AGE_PROBE_HORIZONS'] ?? '') as ShortenedHorizons)
if (isMainThread) {
  rmSync(path, { force: true })
  createServer(socket => {
    socket.on('error', () => undefined) // the bench has stopped waiting
    probe().then(
      result => socket.end(JSON.stringify(result)),
      () => socket.destroy(),
    )
  })
    .listen(path)
    .unref()
}
