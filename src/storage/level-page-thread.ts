/**
 * Reads pages of a LevelDB in a worker thread during long scans.
 *
 * The binding allocates a native buffer for every row, which is a third of the CPU time of loading sessions. The thread does that on
 * another core and returns each page's values in one buffer. If the thread is not ready or fails, the caller reads the page itself.
 */
import { createRequire } from 'node:module'
import { availableParallelism } from 'node:os'
import type * as threads from 'node:worker_threads'
import { Worker } from 'node:worker_threads'
import type { Level } from 'level'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { isSharedWithThreads, type LevelDatabase, readPage } from './level-database.ts'

type Request = readonly [from: string, to: string, max: number]
/** `next` asks for the page that follows the last one that the thread read. */
type Command = Request | 'next' | 'close'

interface PackedPage {
  readonly keys: readonly string[]
  /** Offset in `values` at which each value ends. */
  readonly ends: Uint32Array
  readonly values: Uint8Array
}

interface Thread {
  readonly worker: Worker
  /** Resolvers of the requests in progress, in order. */
  readonly pending: ((page: PackedPage | undefined) => void)[]
  isReady: boolean
}

/** A shorter scan is not worth a thread. The caller keeps reading while the thread starts. */
const ROWS_BEFORE_START = 4000
/** Pages that the thread may be ahead of the caller, so that a pause of either does not stop the other. */
const PAGES_AHEAD_MAX = 4
/** Read-ahead grows by one page per this many pages read without a commit. It grows slowly because a commit invalidates it. */
const PAGES_PER_STEP = 4
/** A scan has ended if no page is requested for this long. */
const IDLE_MS = 500
/**
 * Applies once the thread runs. On an overloaded node a resync pauses between pages, and a restart of the thread costs more than it saves.
 */
const THREAD_IDLE_MS = 3000
/** A page's values are views of buffers of about this size, because a reader that keeps one value retains its whole buffer. */
const CHUNK_BYTES = 4096

export class LevelPageThread {
  readonly #database: LevelDatabase
  readonly #clock: Clock
  #thread: Thread | undefined
  #rowsInScan = 0
  /** Counts the calls of `read`, to detect one that overlaps another. */
  #reads = 0
  /** The request expected next if the scan continues, and the store's commit sequence when the previous page was requested. */
  #continuation: { readonly request: Request; readonly committed: number } | undefined
  /** The pages from `#continuation` on that the thread is reading in advance. */
  #ahead: Promise<PackedPage | undefined>[] = []
  #pagesInRun = 0
  #idleTimer: Timer | undefined
  /** Resolves when all threads started so far have exited. */
  #exited: Promise<unknown> | undefined
  #isEnabled = isSharedWithThreads && availableParallelism() > 1

  constructor(database: LevelDatabase, clock: Clock) {
    this.#database = database
    this.#clock = clock
  }

  /**
   * Reads the next page of a scan, in the worker thread if that is ready and otherwise with `readPage`. `committed` is the store's commit
   * sequence: pages that were read in advance are used only if it has not changed.
   */
  async read(request: Request, committed: number): Promise<StorePage> {
    const turn = ++this.#reads
    const packed = await this.#ask(request, committed)
    // Node.js keeps delivering a thread's messages as long as more arrive, so without this, no timer or socket would run during a scan.
    if (packed !== undefined) await new Promise<void>(resolve => this.#clock.defer(resolve))
    const page = packed === undefined ? await readPage(this.#database, ...request) : unpack(packed)
    if (!this.#isEnabled) return page
    const lastKey = packed?.keys.at(-1)
    if (lastKey !== undefined && turn === this.#reads)
      this.#continuation = { request: [`${lastKey}\0`, request[1], request[2]], committed }
    this.#rowsInScan += page.length
    if (this.#rowsInScan >= ROWS_BEFORE_START) this.#thread ??= this.#start()
    this.#idleTimer?.cancel()
    const idleMs = this.#thread === undefined ? IDLE_MS : THREAD_IDLE_MS
    this.#idleTimer = this.#clock.schedule(idleMs, () => this.#endScan())
    return page
  }

  /** Stops the thread. Await it before closing the database, because the thread uses the database's block cache. */
  async close(): Promise<void> {
    this.#isEnabled = false
    this.#idleTimer?.cancel()
    this.#endScan()
    await this.#exited
  }

  #ask(request: Request, committed: number): Promise<PackedPage | undefined> | undefined {
    const thread = this.#thread
    const expected = this.#continuation
    this.#continuation = undefined
    if (thread?.isReady !== true) return undefined
    if (expected?.committed !== committed || request.some((part, i) => part !== expected.request[i])) {
      this.#ahead = []
      this.#pagesInRun = 0
      return ask(thread, request)
    }
    const depth = Math.min(PAGES_AHEAD_MAX, ++this.#pagesInRun / PAGES_PER_STEP)
    while (this.#ahead.length <= depth) this.#ahead.push(ask(thread, 'next'))
    return this.#ahead.shift()
  }

  #endScan(): void {
    this.#continuation = undefined
    this.#ahead = []
    this.#thread?.worker.postMessage('close')
    this.#thread = undefined
    this.#rowsInScan = 0
  }

  #start(): Thread | undefined {
    try {
      const level = JSON.stringify(createRequire(import.meta.url).resolve('level'))
      const source = `(${String(servePages)})(require('node:worker_threads'), require(${level}).Level, ${String(readPage)})`
      const worker = new Worker(source, {
        eval: true,
        execArgv: [],
        workerData: this.#database.location,
        resourceLimits: { maxYoungGenerationSizeMb: 4 },
      })
      const thread: Thread = { worker, pending: [], isReady: false }
      worker.on('message', (message: PackedPage | 'ready') => {
        if (message === 'ready') thread.isReady = true
        else thread.pending.shift()?.(message)
      })
      // A read error ends the worker. `read` then falls back to `readPage`, which throws if the error persists.
      worker.on('error', () => (this.#isEnabled = false))
      const exited = new Promise(resolve => worker.once('exit', resolve)).then(() => {
        thread.isReady = false
        for (const resolve of thread.pending.splice(0)) resolve(undefined)
      })
      this.#exited = Promise.all([this.#exited, exited])
      return thread
    } catch {
      this.#isEnabled = false
      return undefined
    }
  }
}

function ask({ worker, pending }: Thread, command: Command): Promise<PackedPage | undefined> {
  worker.postMessage(command)
  return new Promise(resolve => pending.push(resolve))
}

function unpack({ keys, ends, values }: PackedPage): StorePage {
  let chunk = Buffer.alloc(0)
  let chunkStart = 0
  return keys.map((key, i) => {
    const start = i === 0 ? 0 : (ends[i - 1] as number)
    const end = ends[i] as number
    if (end > chunkStart + chunk.length) {
      chunk = Buffer.from(values.subarray(start, Math.max(end, start + CHUNK_BYTES)))
      chunkStart = start
    }
    return rowOf(key, chunk.subarray(start - chunkStart, end - chunkStart))
  })
}

/** Avoids an array literal: after a page of rows survives a collection, V8's pretenuring may allocate later rows in the old generation. */
function rowOf(...row: StorePage[number]): StorePage[number] {
  return row
}

/** The thread's program. It is evaluated from its source, so it must not refer to anything else in this module. */
async function servePages(
  { parentPort, workerData }: typeof threads,
  Database: typeof Level,
  read: typeof readPage,
): Promise<void> {
  const options = { valueEncoding: 'view', multithreading: true, createIfMissing: false }
  const database = new Database<string, Uint8Array>(workerData as string, options)
  await database.open()
  let next: Request = ['', '', 0]
  // After this many consecutive pages, a scan keeps one iterator and reads each page at once.
  // Earlier pages use `readPage`, whose small reads leave less memory behind in a closed iterator.
  const pagesBeforeScan = 8
  let pagesInRun = 0
  let scan: ReturnType<typeof database.iterator<string, Uint8Array>> | undefined
  const answer = async (command: Command): Promise<void> => {
    if (command === 'close') return database.close().then(() => parentPort?.close())
    if (command !== 'next') {
      await scan?.close()
      scan = undefined
      pagesInRun = 0
    }
    const [from, to, max] = command === 'next' ? next : command
    if (pagesInRun++ === pagesBeforeScan)
      scan = database.iterator({ gte: from, lt: to, highWaterMarkBytes: 256 * 1024 })
    const page = await (scan?.nextv(max) ?? read(database, from, to, max))
    const lastKey = page.at(-1)?.[0]
    next = [lastKey === undefined ? from : `${lastKey}\0`, to, max]
    const values = new Uint8Array(page.reduce((sum, row) => sum + row[1].length, 0))
    let end = 0
    const ends = Uint32Array.from(page, ({ 1: value }) => {
      values.set(value, end)
      return (end += value.length)
    })
    const packed: PackedPage = { keys: page.map(row => row[0]), ends, values }
    parentPort?.postMessage(packed, [ends.buffer, values.buffer])
  }
  let last = Promise.resolve()
  parentPort?.on('message', (command: Command) => {
    last = last.then(() => answer(command))
  })
  parentPort?.postMessage('ready')
}
